//! Character sets of columns. The log has text as it is stored, so the copy asks for it in that
//! form, too.

use std::borrow::Cow;

use repr::Encoding;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Charset {
    Utf8,
    /// Windows-1252, in which the five unused bytes are control characters.
    Latin1,
    Utf16,
    Utf16Le,
    Utf32,
    /// A character set that this database supports under this name.
    Other(&'static str),
}

/// Bytes 0x80 to 0x9f of `latin1`.
const LATIN1_HIGH: [char; 32] = [
    '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}',
    '\u{90}', '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
];

impl Charset {
    pub(crate) fn by_name(name: &str) -> Option<Charset> {
        Some(match name {
            "utf8mb4" | "utf8mb3" | "utf8" | "ascii" => Charset::Utf8,
            "latin1" => Charset::Latin1,
            "ucs2" | "utf16" => Charset::Utf16,
            "utf16le" => Charset::Utf16Le,
            "utf32" => Charset::Utf32,
            "latin2" => Charset::Other("LATIN2"),
            "latin5" => Charset::Other("LATIN5"),
            "latin7" => Charset::Other("LATIN7"),
            "cp1250" => Charset::Other("WIN1250"),
            "cp1251" => Charset::Other("WIN1251"),
            "cp1257" => Charset::Other("WIN1257"),
            "koi8r" => Charset::Other("KOI8R"),
            _ => return None,
        })
    }

    /// `None`: the bytes are no text of this set.
    pub(crate) fn read(self, bytes: &[u8]) -> Option<Cow<'_, str>> {
        let utf16 = |unit: fn([u8; 2]) -> u16| {
            let (units, []) = bytes.as_chunks() else {
                return None;
            };
            let characters = char::decode_utf16(units.iter().copied().map(unit));
            characters.map(Result::ok).collect()
        };
        match self {
            Charset::Utf8 => str::from_utf8(bytes).ok().map(Cow::Borrowed),
            Charset::Latin1 => {
                let character = |byte: &u8| match byte {
                    0x80..0xa0 => LATIN1_HIGH[usize::from(byte - 0x80)],
                    _ => char::from(*byte),
                };
                Some(bytes.iter().map(character).collect())
            }
            Charset::Utf16 => utf16(u16::from_be_bytes),
            Charset::Utf16Le => utf16(u16::from_le_bytes),
            Charset::Utf32 => {
                let (units, []) = bytes.as_chunks() else {
                    return None;
                };
                let character = |unit: &[u8; 4]| char::from_u32(u32::from_be_bytes(*unit));
                units.iter().map(character).collect()
            }
            Charset::Other(name) => Encoding::by_name(name)?.ok()?.read(bytes).ok(),
        }
    }

    /// The separator of the members of a SET.
    pub(crate) fn comma(self) -> &'static [u8] {
        match self {
            Charset::Utf8 | Charset::Latin1 | Charset::Other(_) => b",",
            Charset::Utf16 => b"\0,",
            Charset::Utf16Le => b",\0",
            Charset::Utf32 => b"\0\0\0,",
        }
    }
}
