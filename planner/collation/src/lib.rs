//! Orders text by the rules of a language, with ICU4X.
//!
//! The planner turns the name of a collation into a locale ([`locale_of`]), and compares the [sort keys](with_sort_key)
//! of texts in place of the texts. So nothing below the planner knows of collations. This crate knows no SQL types.
//!
//! # Caveats
//! * All collations are deterministic: a key ends with its text, so only equal texts have equal keys.
//! * Indexes store keys. A version of the library with other keys needs a function with a new name in crate `plan`.

mod names;

pub use names::{common_names, locale_of, name_of_icu_locale};

use icu_collator::CollatorBorrowed;
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_locale_core::Locale;
use std::cell::RefCell;
use unicode_normalization::UnicodeNormalization;

pub const LIBRARY_VERSION: &str = "icu_collator 2.4.1";

/// The collators that a thread keeps.
const COLLATORS_MAX: usize = 16;

thread_local! {
    static COLLATORS: RefCell<Vec<(String, CollatorBorrowed<'static>)>> = const { RefCell::new(vec![]) };
}

/// Shows bytes that sort as the text does in the locale. `None` if [`locale_of`] gives no such locale.
pub fn with_sort_key<T>(locale: &str, text: &str, see: impl FnOnce(&[u8]) -> T) -> Option<T> {
    COLLATORS.with_borrow_mut(|collators| {
        let at = match collators.iter().position(|(known, _)| known == locale) {
            Some(at) => at,
            None => {
                collators.truncate(COLLATORS_MAX - 1);
                collators.insert(0, (locale.to_owned(), collator(locale)?));
                0
            }
        };
        let mut key = Vec::with_capacity(3 * text.len() + 16);
        // ICU4X needs quadratic time for a run of combining marks. The stream-safe form has no run of more than 30.
        let safe = (!text.is_ascii()).then(|| String::from_iter(text.stream_safe()));
        let Ok(()) = collators[at]
            .1
            .write_sort_key_to(safe.as_deref().unwrap_or(text), &mut key);
        // ICU's key has no zero, so the text only orders texts that are equal in the locale.
        key.push(0);
        key.extend_from_slice(text.as_bytes());
        Some(see(&key))
    })
}

/// `None` if the locale is malformed, or has an option that means nothing here.
fn collator(locale: &str) -> Option<CollatorBorrowed<'static>> {
    let (locale, mut options) = (
        Locale::try_from_str(locale).ok()?,
        CollatorOptions::default(),
    );
    for (key, value) in locale.extensions.unicode.keywords.iter() {
        // The value `true` is written as none.
        match (key.as_str(), value.to_string().as_str()) {
            // ICU4X reads these from the locale itself.
            ("co", _) | ("kf", "upper" | "lower" | "false") | ("kn", "" | "false") => {}
            ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
            ("ka", "noignore") => {
                options.alternate_handling = Some(AlternateHandling::NonIgnorable)
            }
            ("kc", "") => options.case_level = Some(CaseLevel::On),
            ("kc", "false") => options.case_level = Some(CaseLevel::Off),
            ("ks", "level1") => options.strength = Some(Strength::Primary),
            ("ks", "level2") => options.strength = Some(Strength::Secondary),
            ("ks", "level3") => options.strength = Some(Strength::Tertiary),
            ("ks", "level4") => options.strength = Some(Strength::Quaternary),
            ("kv", "space") => options.max_variable = Some(MaxVariable::Space),
            ("kv", "punct") => options.max_variable = Some(MaxVariable::Punctuation),
            ("kv", "symbol") => options.max_variable = Some(MaxVariable::Symbol),
            ("kv", "currency") => options.max_variable = Some(MaxVariable::Currency),
            _ => return None,
        }
    }
    CollatorBorrowed::try_new(locale.into(), options).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sort_key(locale: &str, text: &str) -> Option<Vec<u8>> {
        with_sort_key(locale, text, <[u8]>::to_vec)
    }

    fn sorted(name: &str, texts: &str) -> String {
        let (locale, mut texts) = (
            locale_of(name).expect(name),
            Vec::from_iter(texts.split(',')),
        );
        texts.sort_by_key(|text| sort_key(&locale, text));
        texts.join(",")
    }

    #[test]
    fn names_choose_the_order() {
        assert_eq!(sorted("en-US-x-icu", "ab,a c,B,A,a"), "a,A,a c,ab,B");
        assert_eq!(sorted("en_US.UTF-8", "a c,ab"), "ab,a c");
        assert_eq!(sorted("sv_SE", "ä,z"), "z,ä");
        assert_eq!(sorted("de-u-co-phonebk-x-icu", "af,ä,ad"), "ad,ä,af");
        assert_eq!(sorted("und-u-kn-x-icu", "a10,a9"), "a9,a10");
        for unknown in [
            "",
            "en",
            "xx_XX",
            "de_ci",
            "en_US.latin1",
            "qq-x-icu",
            "en-u-zz-top-x-icu",
            "-x-icu",
        ] {
            assert_eq!(locale_of(unknown), None, "{unknown}");
        }
        assert!(common_names().all(|name| locale_of(&name).is_some()));
    }

    #[test]
    fn icu_locales_have_two_spellings() {
        for (locale, name) in [
            ("", "und-x-icu"),
            ("de_AT.UTF-8", "de-AT-x-icu"),
            ("en-u-kn-true", "en-u-kn-true-x-icu"),
            ("@colNumeric=yes", "und-u-kn-true-x-icu"),
            (
                "de@collation=phonebook;colStrength=primary",
                "de-u-co-phonebk-ks-level1-x-icu",
            ),
        ] {
            assert_eq!(name_of_icu_locale(locale), name);
            assert!(locale_of(name).is_some(), "{name}");
        }
        assert_eq!(
            locale_of(&name_of_icu_locale("de@colReorder=latn-digit")),
            None
        );
    }

    /// Stored indexes have such keys. If they change, see the caveats of the crate.
    #[test]
    fn keys_stay_the_same() {
        let texts = [
            "",
            "Birch",
            "côte d'Or 10",
            "Åse",
            "Ελλάδα",
            "Москва",
            "東京",
            "서울",
            "🙂",
        ];
        let hashes = [
            "und",
            "en-US-u-ka-shifted",
            "sv",
            "zh",
            "de-u-co-phonebk-kn",
        ]
        .map(|locale| {
            let bytes = texts
                .iter()
                .flat_map(|text| sort_key(locale, text).expect("a key"));
            bytes.fold(0u32, |hash, byte| {
                hash.wrapping_mul(31).wrapping_add(byte.into())
            })
        });
        assert_eq!(
            hashes,
            [
                851_229_489,
                1_829_143_462,
                1_518_948_309,
                832_917_664,
                3_901_211_061
            ]
        );
    }
}
