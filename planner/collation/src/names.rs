//! The names that PostgreSQL gives to the collations of ICU and of the C library.

/// The languages of ISO 639-1, and those of three letters that have an order of their own. ICU4X would accept any
/// other name, too, and silently use the order of no language.
const LANGUAGES: &str = "und aa ab ae af ak am an ar as av ay az ba be bg bi bm bn bo br bs ca ce ch co cr cs cu cv cy \
    da de dv dz ee el en eo es et eu fa ff fi fj fo fr fy ga gd gl gn gu gv ha he hi ho hr ht hu hy hz ia id ie ig ii \
    ik io is it iu ja jv ka kg ki kj kk kl km kn ko kr ks ku kv kw ky la lb lg li ln lo lt lu lv mg mh mi mk ml mn mr \
    ms mt my na nb nd ne ng nl nn no nr nv ny oc oj om or os pa pi pl ps pt qu rm rn ro ru rw sa sc sd se sg si sk sl \
    sm sn so sq sr ss st su sv sw ta te tg th ti tk tl tn to tr ts tt tw ty ug uk ur uz ve vi vo wa wo xh yi yo za zh \
    zu ceb chr dsb fil haw hsb kok lkt smn wae yue";

/// The locale of a collation such as `de-x-icu`, `en-US-u-kn-x-icu` or `en_US.UTF-8`. `None` if there is no such
/// collation.
pub fn locale_of(name: &str) -> Option<String> {
    let locale = match name.strip_suffix("-x-icu") {
        Some(locale) => locale.to_owned(),
        None if name == "unicode" => "und".to_owned(),
        None => of_libc(name)?,
    };
    let language = locale.split('-').next()?;
    let is_known =
        LANGUAGES.split(' ').any(|known| known == language) && super::collator(&locale).is_some();
    is_known.then_some(locale)
}

/// The name for a locale of ICU, which is a language tag or has the older form `de_AT@collation=phonebook`.
pub fn name_of_icu_locale(locale: &str) -> String {
    let (language, options) = locale.split_once('@').unwrap_or((locale, ""));
    let mut name = match language.split('.').next() {
        None | Some("" | "root") => "und".to_owned(),
        Some(language) => language.replace('_', "-"),
    };
    if !options.is_empty() {
        name.push_str("-u");
    }
    for word in options.to_lowercase().split_terminator([';', '=']) {
        name.push('-');
        name.push_str(match word {
            "collation" => "co",
            "colalternate" => "ka",
            "colcaselevel" => "kc",
            "colcasefirst" => "kf",
            "colnumeric" => "kn",
            "colstrength" => "ks",
            "yes" => "true",
            "no" => "false",
            "phonebook" => "phonebk",
            "traditional" => "trad",
            "dictionary" => "dict",
            "non-ignorable" => "noignore",
            "primary" => "level1",
            "secondary" => "level2",
            "tertiary" => "level3",
            "quaternary" => "level4",
            other => other,
        });
    }
    name + "-x-icu"
}

/// The C library ignores spaces and punctuation at first, as ICU does with `ka-shifted`.
fn of_libc(name: &str) -> Option<String> {
    let (locale, encoding) = name.split_once('.').unwrap_or((name, "utf8"));
    let (language, region) = locale.split_once('_')?;
    let is_utf8 = encoding.eq_ignore_ascii_case("utf8") || encoding.eq_ignore_ascii_case("utf-8");
    (is_utf8 && region.len() == 2 && region.bytes().all(|byte| byte.is_ascii_uppercase()))
        .then(|| format!("{language}-{region}-u-ka-shifted"))
}

/// The names that `pg_collation` lists although nothing uses them.
pub fn common_names() -> impl Iterator<Item = String> {
    let of_languages = LANGUAGES
        .split(' ')
        .map(|language| format!("{language}-x-icu"));
    of_languages.chain(["unicode", "en-US-x-icu", "en_US", "en_US.utf8"].map(str::to_owned))
}
