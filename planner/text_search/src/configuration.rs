//! A configuration says which dictionary each kind of token goes to.

use crate::parser::{Token, TokenKind, Tokens};
use crate::{Dictionary, UNACCENT, unaccent};
use repr::SqlError;
use repr::search::LEXEME_BYTES_MAX;
use std::borrow::Cow;

const SIMPLE_OID: u32 = 3748;
const STEPS_PER_WORD: usize = 200;

/// A packed mapping has four bytes for each kind of token: the OID of its dictionary or zero, and this bit.
const REMOVES_ACCENTS: u32 = 1 << 31;

/// The dictionary of each kind of token.
#[derive(Clone, Copy, Debug)]
pub struct Configuration(TokenDictionaries);

#[derive(Clone, Copy, Debug)]
enum TokenDictionaries {
    BuiltIn(BuiltInConfiguration),
    Packed([u32; TokenKind::COUNT]),
}

/// The configuration `simple`, or that of a language.
#[derive(Clone, Copy, Debug)]
pub struct BuiltInConfiguration {
    words: Dictionary,
}

/// A token, and what the configuration makes of it.
#[derive(Debug)]
pub(crate) struct AnalyzedToken<'a> {
    pub token: Token<'a>,
    /// The number of words up to this token. Stop words count, blanks and tags do not.
    pub position: usize,
    pub lexeme: Option<Cow<'a, str>>,
}

impl BuiltInConfiguration {
    pub fn all() -> impl Iterator<Item = BuiltInConfiguration> {
        Dictionary::all().map(|words| BuiltInConfiguration { words })
    }

    pub fn by_oid(oid: u32) -> Option<BuiltInConfiguration> {
        BuiltInConfiguration::all().find(|of| of.oid() == oid)
    }

    pub fn oid(self) -> u32 {
        self.words
            .language()
            .map_or(SIMPLE_OID, |_| self.words.oid() + 1)
    }

    pub fn name(self) -> &'static str {
        self.words.language().unwrap_or("simple")
    }

    /// `None` if tokens of this kind are no words.
    pub fn dictionary(self, kind: TokenKind) -> Option<Dictionary> {
        use TokenKind as K;
        match kind {
            K::AsciiWord | K::AsciiHyphenated | K::AsciiPart if self.name() == "russian" => {
                Dictionary::all().find(|of| of.language() == Some("english"))
            }
            K::AsciiWord
            | K::AsciiHyphenated
            | K::AsciiPart
            | K::Word
            | K::Hyphenated
            | K::Part => Some(self.words),
            K::NumericWord
            | K::NumericHyphenated
            | K::NumericPart
            | K::Email
            | K::Url
            | K::Host
            | K::UrlPath
            | K::File
            | K::Version
            | K::Scientific
            | K::Decimal
            | K::Integer
            | K::UnsignedInteger => Some(Dictionary::SIMPLE),
            K::Blank | K::Tag | K::Protocol | K::Entity => None,
        }
    }
}

impl From<BuiltInConfiguration> for Configuration {
    fn from(built_in: BuiltInConfiguration) -> Configuration {
        Configuration(TokenDictionaries::BuiltIn(built_in))
    }
}

impl Configuration {
    /// The form in which plans hold a user's configuration. `dictionaries` gives the OIDs for a kind of token.
    ///
    /// Every dictionary but `unaccent` recognizes all tokens, so the ones after it are never asked.
    pub fn pack<'a>(dictionaries: impl Fn(TokenKind) -> &'a [u32]) -> Vec<u8> {
        let entries = TokenKind::all().map(|kind| {
            let listed = dictionaries(kind);
            match listed.iter().position(|oid| *oid != UNACCENT.0) {
                None => 0,
                Some(0) => listed[0],
                Some(at) => listed[at] | REMOVES_ACCENTS,
            }
        });
        entries.flat_map(u32::to_le_bytes).collect()
    }

    /// `None` unless [`Configuration::pack`] has made the bytes.
    pub fn unpack(bytes: &[u8]) -> Option<Configuration> {
        let entries: [[u8; 4]; TokenKind::COUNT] = bytes.as_chunks().0.try_into().ok()?;
        Some(Configuration(TokenDictionaries::Packed(
            entries.map(u32::from_le_bytes),
        )))
    }

    /// `None` if tokens of this kind are no words.
    pub fn dictionary(&self, kind: TokenKind) -> Option<Dictionary> {
        match &self.0 {
            TokenDictionaries::BuiltIn(built_in) => built_in.dictionary(kind),
            TokenDictionaries::Packed(entries) => {
                Dictionary::by_oid(entries[kind as usize] & !REMOVES_ACCENTS)
            }
        }
    }

    /// Whether tokens of this kind pass through `unaccent` before their dictionary.
    pub fn removes_accents(&self, kind: TokenKind) -> bool {
        matches!(&self.0, TokenDictionaries::Packed(entries) if entries[kind as usize] & REMOVES_ACCENTS != 0)
    }

    /// Shows the tokens of a text, but for those that are too long for a lexeme. Returns the number of words.
    pub(crate) fn analyze<'a>(
        self,
        text: &'a str,
        mut see: impl FnMut(AnalyzedToken<'a>) -> Result<(), SqlError>,
    ) -> Result<usize, SqlError> {
        let mut position = 0;
        for token in Tokens::new(text) {
            let token = token?;
            if token.text.len() > LEXEME_BYTES_MAX {
                continue;
            }
            let dictionary = self.dictionary(token.kind);
            if dictionary.is_some() {
                position += 1;
                crate::spend(STEPS_PER_WORD)?;
            }
            let lexeme = dictionary.and_then(|dictionary| {
                if self.removes_accents(token.kind) && !token.text.is_ascii() {
                    let plain = unaccent(token.text);
                    // Some symbols become several letters.
                    let lexeme = dictionary
                        .lexeme(&plain)
                        .filter(|lexeme| lexeme.len() <= LEXEME_BYTES_MAX);
                    lexeme.map(|lexeme| Cow::Owned(lexeme.into_owned()))
                } else {
                    dictionary.lexeme(token.text)
                }
            });
            see(AnalyzedToken {
                token,
                position,
                lexeme,
            })?;
        }
        Ok(position)
    }
}
