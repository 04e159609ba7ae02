//! Letters without their diacritics, and typographic signs in ASCII.
//!
//! Most characters are decomposed (NFKD) and lose their combining marks: `é` becomes `e`.
//! Characters that Unicode does not decompose, such as `ø` and `ß`, are listed. The results are
//! those of PostgreSQL 15's dictionary `unaccent`.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use unicode_normalization::char::decompose_compatible;

/// The OID and the name of the dictionary.
pub const UNACCENT: (u32, &str) = (13205, "unaccent");

/// Each word of the file is some characters, followed by the ASCII text that replaces each.
static REPLACEMENTS: LazyLock<BTreeMap<char, &str>> = LazyLock::new(|| {
    let words = include_str!("unaccent.txt").split_ascii_whitespace();
    let pairs = words.flat_map(|word| {
        let ascii = word.trim_start_matches(|c: char| !c.is_ascii());
        word.chars()
            .filter(|c| !c.is_ascii())
            .map(move |c| (c, ascii))
    });
    pairs.collect()
});

pub fn unaccent(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in text.chars().filter(|c| !is_mark(*c)) {
        if c.is_ascii() {
            plain.push(c);
        } else if let Some(ascii) = REPLACEMENTS.get(&c) {
            plain.push_str(ascii);
        } else if is_decomposed(c) {
            decompose_compatible(c, |part| match part {
                // The slash of fractions.
                '\u{2044}' => plain.push('/'),
                part if is_mark(part) => {}
                part => plain.push(part),
            });
        } else {
            plain.push(c);
        }
    }
    plain
}

fn is_mark(c: char) -> bool {
    matches!(c, '\u{300}'..='\u{362}' | '\u{20dd}'..='\u{20e0}' | '\u{20e2}'..='\u{20e4}')
}

/// Latin and Greek letters, `ё`, and symbols made of them. Superscripts and other scripts stay.
fn is_decomposed(c: char) -> bool {
    matches!(c,
        '\u{bc}'..='\u{1e1}' | '\u{1e6}'..='\u{1ed}' | '\u{1f0}'..='\u{1fb}'
        | '\u{200}'..='\u{233}' | '\u{386}' | '\u{388}'..='\u{3ce}' | '\u{401}' | '\u{451}'
        | '\u{1e00}'..='\u{1e99}' | '\u{1ea0}'..='\u{1f70}' | '\u{1f72}' | '\u{1f74}' | '\u{1f76}'
        | '\u{1f78}' | '\u{1f7a}' | '\u{1f7c}' | '\u{1f80}'..='\u{1fba}' | '\u{1fbc}'
        | '\u{1fc2}'..='\u{1fc8}' | '\u{1fca}' | '\u{1fcc}' | '\u{1fd0}'..='\u{1fd2}'
        | '\u{1fd6}'..='\u{1fda}' | '\u{1fe0}'..='\u{1fe2}' | '\u{1fe4}'..='\u{1fea}' | '\u{1fec}'
        | '\u{1ff2}'..='\u{1ff8}' | '\u{1ffa}' | '\u{1ffc}' | '\u{2024}'..='\u{2026}'
        | '\u{2044}'..='\u{2049}' | '\u{2100}'..='\u{2106}' | '\u{2109}'..='\u{210e}'
        | '\u{2110}'..='\u{211d}' | '\u{212c}'..='\u{2134}' | '\u{2145}'..='\u{2189}'
        | '\u{2474}'..='\u{24b5}' | '\u{2a74}'..='\u{2a76}' | '\u{3371}'..='\u{3377}'
        | '\u{3383}'..='\u{338b}' | '\u{338e}'..='\u{3394}' | '\u{339c}'..='\u{339e}'
        | '\u{33a9}'..='\u{33ad}' | '\u{33b3}'..='\u{33b5}' | '\u{33b7}'..='\u{33bb}'
        | '\u{33bd}'..='\u{33bf}' | '\u{33c2}'..='\u{33dd}' | '\u{fb00}'..='\u{fb06}'
        | '\u{fe10}'..='\u{fe16}' | '\u{fe35}'..='\u{fe38}' | '\u{fe50}'..='\u{fe6b}'
        | '\u{ff01}'..='\u{ff5e}' | '\u{1f100}'..='\u{1f129}')
}
