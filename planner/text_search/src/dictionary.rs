//! Dictionaries turn a token into a lexeme: `simple` by lower case alone, the others by a Snowball stemmer.

use hashbrown::HashSet;
use rust_stemmers::{Algorithm, Stemmer};
use std::borrow::Cow;
use std::sync::OnceLock;

/// A longer token is no word of a language, and stays as it is.
const STEMMED_BYTES_MAX: usize = 1000;
const SIMPLE_OID: u32 = 3765;

/// The stop words of a language: NLTK's list, corrected to be the one that PostgreSQL has.
#[derive(Debug)]
struct StopWords {
    code: &'static str,
    without: &'static str,
    with: &'static str,
}

#[derive(Debug)]
struct Language {
    /// The OID of the dictionary. That of the configuration follows it. Both are stored in rows.
    oid: u32,
    name: &'static str,
    algorithm: Algorithm,
    stop_words: Option<StopWords>,
}

const fn stop_words(
    code: &'static str,
    without: &'static str,
    with: &'static str,
) -> Option<StopWords> {
    Some(StopWords {
        code,
        without,
        with,
    })
}

const fn language(
    oid: u32,
    name: &'static str,
    algorithm: Algorithm,
    stop_words: Option<StopWords>,
) -> Language {
    Language {
        oid,
        name,
        algorithm,
        stop_words,
    }
}

/// The parts of English contractions. Whole contractions never reach a dictionary.
const CONTRACTIONS: &str = "ain aren couldn d didn doesn hadn hasn haven isn ll m ma mightn mustn needn o re shan \
    shouldn ve wasn weren won wouldn y";

#[rustfmt::skip]
static LANGUAGES: [Language; 18] = [
    language(13151, "arabic", Algorithm::Arabic, None),
    language(13159, "danish", Algorithm::Danish, stop_words("da", "", "")),
    language(13161, "dutch", Algorithm::Dutch, stop_words("nl", "", "")),
    language(13163, "english", Algorithm::English, stop_words("en", CONTRACTIONS, "")),
    language(13165, "finnish", Algorithm::Finnish, stop_words("fi", "", "")),
    language(13167, "french", Algorithm::French, stop_words("fr", "ils les", "")),
    language(13169, "german", Algorithm::German,
        stop_words("de", "dass unsere unserem unseren unseres", "unse unsem unsen unses")),
    language(13171, "greek", Algorithm::Greek, None),
    language(13175, "hungarian", Algorithm::Hungarian,
        stop_words("hu", "elsõ elõ elõször elõtt õ õk õket", "első elő először előtt ő ők őket")),
    language(13181, "italian", Algorithm::Italian, stop_words("it", "", "")),
    language(13187, "norwegian", Algorithm::Norwegian, stop_words("no", "", "")),
    language(13189, "portuguese", Algorithm::Portuguese, stop_words("pt", "estar haver ser é", "")),
    language(13191, "romanian", Algorithm::Romanian, None),
    language(13193, "russian", Algorithm::Russian, stop_words("ru", "", "")),
    language(13197, "spanish", Algorithm::Spanish, stop_words("es", "vosotras vosotros", "vosostras vosostros")),
    language(13199, "swedish", Algorithm::Swedish, stop_words("sv", "", "")),
    language(13201, "tamil", Algorithm::Tamil, None),
    language(13203, "turkish", Algorithm::Turkish, stop_words("tr", "", "")),
];

impl StopWords {
    fn load(&self) -> HashSet<&'static str> {
        let is_kept =
            |word: &&str| !word.contains('\'') && !self.without.split(' ').any(|of| of == *word);
        let listed = stop_words::get(self.code)
            .iter()
            .map(|word| word.trim())
            .filter(is_kept);
        listed.chain(self.with.split_whitespace()).collect()
    }
}

/// A built-in dictionary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dictionary {
    /// The place in [`LANGUAGES`]; `None` for `simple`.
    language: Option<usize>,
}

impl Dictionary {
    pub const SIMPLE: Dictionary = Dictionary { language: None };

    pub fn all() -> impl Iterator<Item = Dictionary> {
        let languages = [None].into_iter().chain((0..LANGUAGES.len()).map(Some));
        languages.map(|language| Dictionary { language })
    }

    pub fn by_oid(oid: u32) -> Option<Dictionary> {
        Dictionary::all().find(|dictionary| dictionary.oid() == oid)
    }

    pub fn oid(self) -> u32 {
        self.language.map_or(SIMPLE_OID, |at| LANGUAGES[at].oid)
    }

    pub fn name(self) -> String {
        (self.language()).map_or("simple".to_owned(), |language| format!("{language}_stem"))
    }

    /// The language of the stemmer; `None` for `simple`.
    pub fn language(self) -> Option<&'static str> {
        self.language.map(|at| LANGUAGES[at].name)
    }

    pub fn has_stop_words(self) -> bool {
        self.language
            .is_some_and(|at| LANGUAGES[at].stop_words.is_some())
    }

    /// The lexeme of a token; `None` for a stop word.
    pub fn lexeme(self, token: &str) -> Option<Cow<'_, str>> {
        static STOP_WORDS: [OnceLock<HashSet<&str>>; LANGUAGES.len()] =
            [const { OnceLock::new() }; _];
        let word = match token
            .bytes()
            .all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase())
        {
            true => Cow::Borrowed(token),
            false => Cow::Owned(repr::case::lower(token)),
        };
        let Some(at) = self.language.filter(|_| token.len() <= STEMMED_BYTES_MAX) else {
            return Some(word).filter(|word| !word.is_empty());
        };
        let Language {
            algorithm,
            stop_words,
            ..
        } = &LANGUAGES[at];
        let is_listed =
            |list: &StopWords| STOP_WORDS[at].get_or_init(|| list.load()).contains(&*word);
        if word.is_empty() || stop_words.as_ref().is_some_and(is_listed) {
            return None;
        }
        // PostgreSQL's stemmer for Russian is newer than the library's, and begins with this step.
        let word = match *algorithm == Algorithm::Russian && word.contains('ё') {
            true => Cow::Owned(word.replace('ё', "е")),
            false => word,
        };
        // Some stemmers leave nothing of a word that consists of a suffix.
        Some(match Stemmer::create(*algorithm).stem(&word) {
            Cow::Owned(stem) if !stem.is_empty() => Cow::Owned(stem),
            Cow::Owned(_) | Cow::Borrowed(_) => word,
        })
    }
}
