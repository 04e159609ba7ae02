//! Character sets of files and clients, to and from UTF-8. Names, aliases and errors are
//! PostgreSQL's.
//!
//! Most tables are those of crate `encoding_rs`, which are the web's; `table` has the others. Where
//! PostgreSQL's sets of one byte differ from them, PostgreSQL counts. Of the larger sets, BIG5 and
//! EUC_CN have some punctuation that is another character here.

mod table;

use crate::format::text_of;
use crate::{SqlError, SqlState};
use Controls::{Latin1, OfTable};
use Form::{Byte, Bytes, HighBytes, Own, Unknown, Utf8};
use encoding_rs::{
    BIG5, DecoderResult, EUC_JP, EUC_KR, EncoderResult, GB18030, GBK, IBM866, ISO_8859_2,
    ISO_8859_3, ISO_8859_4, ISO_8859_5, ISO_8859_6, ISO_8859_7, ISO_8859_8, ISO_8859_10,
    ISO_8859_13, ISO_8859_14, ISO_8859_15, ISO_8859_16, KOI8_R, KOI8_U, SHIFT_JIS, WINDOWS_874,
    WINDOWS_1250, WINDOWS_1251, WINDOWS_1252, WINDOWS_1253, WINDOWS_1254, WINDOWS_1255,
    WINDOWS_1256, WINDOWS_1257, WINDOWS_1258,
};
use std::borrow::Cow;
use std::fmt;
use std::sync::OnceLock;
use table::{Fault, Table};

/// A character set.
#[derive(Clone, Copy)]
pub struct Encoding(&'static Set);

struct Set {
    name: &'static str,
    /// In lower case, without anything but letters and digits; the name itself is one as well.
    aliases: &'static str,
    form: Form,
    /// The characters for the bytes from 0x80 on, in a single-byte encoding.
    high: OnceLock<[Option<char>; 128]>,
}

/// How characters beyond ASCII are written.
#[derive(Clone, Copy)]
enum Form {
    Utf8,
    /// One byte each. The bytes from 0x80 to 0x9f are control characters as in Latin-1, or what the
    /// table says.
    Byte(&'static encoding_rs::Encoding, Controls),
    Bytes(&'static encoding_rs::Encoding),
    /// The table has more characters than the set, whose bytes are all above 0xa0.
    HighBytes(&'static encoding_rs::Encoding),
    Own(&'static Table),
    /// PostgreSQL converts it neither to nor from UTF-8.
    Unknown,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Controls {
    Latin1,
    /// Control characters among them are bytes that mean nothing.
    OfTable,
}

const fn set(name: &'static str, aliases: &'static str, form: Form) -> Set {
    Set {
        name,
        aliases,
        form,
        high: OnceLock::new(),
    }
}

static SETS: [Set; 41] = [
    // SQL_ASCII means no conversion, so such clients get the stored UTF-8.
    set("UTF8", "unicode sqlascii", Utf8),
    set("LATIN1", "iso88591", Byte(WINDOWS_1252, Latin1)),
    set("LATIN2", "iso88592", Byte(ISO_8859_2, Latin1)),
    set("LATIN3", "iso88593", Byte(ISO_8859_3, Latin1)),
    set("LATIN4", "iso88594", Byte(ISO_8859_4, Latin1)),
    set("LATIN5", "iso88599", Byte(WINDOWS_1254, Latin1)),
    set("LATIN6", "iso885910", Byte(ISO_8859_10, Latin1)),
    set("LATIN7", "iso885913", Byte(ISO_8859_13, Latin1)),
    set("LATIN8", "iso885914", Byte(ISO_8859_14, Latin1)),
    set("LATIN9", "iso885915", Byte(ISO_8859_15, Latin1)),
    set("LATIN10", "iso885916", Byte(ISO_8859_16, Latin1)),
    set("ISO_8859_5", "", Byte(ISO_8859_5, Latin1)),
    set("ISO_8859_6", "", Byte(ISO_8859_6, Latin1)),
    set("ISO_8859_7", "", Byte(ISO_8859_7, Latin1)),
    set("ISO_8859_8", "", Byte(ISO_8859_8, Latin1)),
    set("KOI8R", "koi8", Byte(KOI8_R, OfTable)),
    set("KOI8U", "", Byte(KOI8_U, OfTable)),
    set("WIN866", "alt windows866", Byte(IBM866, OfTable)),
    set("WIN874", "windows874", Byte(WINDOWS_874, OfTable)),
    set("WIN1250", "windows1250", Byte(WINDOWS_1250, OfTable)),
    set("WIN1251", "win windows1251", Byte(WINDOWS_1251, OfTable)),
    set("WIN1252", "windows1252", Byte(WINDOWS_1252, OfTable)),
    set("WIN1253", "windows1253", Byte(WINDOWS_1253, OfTable)),
    set("WIN1254", "windows1254", Byte(WINDOWS_1254, OfTable)),
    set("WIN1255", "windows1255", Byte(WINDOWS_1255, OfTable)),
    set("WIN1256", "windows1256", Byte(WINDOWS_1256, OfTable)),
    set("WIN1257", "windows1257", Byte(WINDOWS_1257, OfTable)),
    set(
        "WIN1258",
        "abc tcvn tcvn5712 vscii windows1258",
        Byte(WINDOWS_1258, OfTable),
    ),
    set("BIG5", "win950 windows950", Bytes(BIG5)),
    set("EUC_CN", "", HighBytes(GBK)),
    set("EUC_JP", "", Bytes(EUC_JP)),
    set("EUC_KR", "", HighBytes(EUC_KR)),
    set("GB18030", "", Bytes(GB18030)),
    set("GBK", "win936 windows936", Bytes(GBK)),
    set(
        "SJIS",
        "mskanji shiftjis win932 windows932",
        Bytes(SHIFT_JIS),
    ),
    set("UHC", "win949 windows949", Bytes(EUC_KR)),
    set("EUC_JIS_2004", "", Own(&table::EUC_JIS_2004)),
    set("EUC_TW", "", Own(&table::EUC_TW)),
    set("JOHAB", "", Own(&table::JOHAB)),
    set("MULE_INTERNAL", "", Unknown),
    set("SHIFT_JIS_2004", "", Own(&table::SHIFT_JIS_2004)),
];

impl Encoding {
    /// The server's encoding.
    pub fn utf8() -> Encoding {
        Encoding(&SETS[0])
    }

    /// The character set with this name, however it is written: `utf-8`, `Windows-1250`,
    /// `ISO_8859-2`. `None` if PostgreSQL has none of this name.
    ///
    /// # Errors
    /// The name of one that is not converted to and from UTF-8.
    pub fn by_name(name: &str) -> Option<Result<Encoding, &'static str>> {
        let clean = |name: &str| -> String {
            let letters = name.chars().filter(char::is_ascii_alphanumeric);
            letters.map(|c| c.to_ascii_lowercase()).collect()
        };
        let name = clean(name);
        let is_named = |set: &&Set| {
            clean(set.name) == name || set.aliases.split(' ').any(|alias| alias == name)
        };
        let set = SETS.iter().find(is_named).filter(|_| !name.is_empty())?;
        Some(match set.form {
            Unknown => Err(set.name),
            Utf8 | Byte(..) | Bytes(_) | HighBytes(_) | Own(_) => Ok(Encoding(set)),
        })
    }

    /// The name that SHOW prints.
    pub fn name(self) -> &'static str {
        self.0.name
    }

    /// Whether text in it is as it is here.
    pub fn is_utf8(self) -> bool {
        matches!(self.0.form, Utf8)
    }

    /// Reads text that arrives in pieces.
    pub fn reader(self) -> Reader {
        Reader {
            set: self.0,
            decoder: match self.0.form {
                Bytes(table) | HighBytes(table) => Some(table.new_decoder_without_bom_handling()),
                Utf8 | Byte(..) | Own(_) | Unknown => None,
            },
            begun: vec![],
        }
    }

    /// The text that the bytes are.
    ///
    /// # Errors
    /// 22021 or 22P05, as for [`Reader::read`]; 22021 for a zero byte.
    pub fn read(self, bytes: &[u8]) -> Result<Cow<'_, str>, SqlError> {
        if self.is_utf8() {
            return text_of(bytes).map(Cow::Borrowed);
        }
        let mut text = Vec::with_capacity(bytes.len());
        self.reader().read(bytes, true, &mut text)?;
        Ok(Cow::Owned(text_of(&text)?.to_owned()))
    }

    /// The text in this character set.
    ///
    /// # Errors
    /// 22P05 if it has no such character.
    pub fn write(self, text: &str) -> Result<Cow<'_, [u8]>, SqlError> {
        if self.is_utf8() || text.is_ascii() {
            return Ok(Cow::Borrowed(text.as_bytes()));
        }
        let mut bytes = Vec::with_capacity(text.len());
        match self.0.form {
            Utf8 | Unknown => bytes.extend(text.as_bytes()),
            Byte(..) => {
                let high = self.0.high_bytes();
                for c in text.chars() {
                    let found = match u8::try_from(c) {
                        Ok(ascii @ 0..0x80) => Some(ascii),
                        _ => (0x80..=0xff).find(|byte| high[usize::from(*byte - 0x80)] == Some(c)),
                    };
                    bytes.push(found.ok_or_else(|| self.0.has_not(c))?);
                }
            }
            Bytes(table) => self.0.write(table, text, &mut bytes)?,
            Own(table) => table
                .write(text, &mut bytes)
                .map_err(|c| self.0.has_not(c))?,
            HighBytes(table) => {
                for (at, c) in text.char_indices() {
                    let start = bytes.len();
                    self.0
                        .write(table, &text[at..at + c.len_utf8()], &mut bytes)?;
                    if !c.is_ascii() && bytes[start..].iter().any(|byte| *byte < 0xa1) {
                        return Err(self.0.has_not(c));
                    }
                }
            }
        }
        Ok(Cow::Owned(bytes))
    }
}

impl Set {
    fn high_bytes(&self) -> &[Option<char>; 128] {
        self.high.get_or_init(|| {
            std::array::from_fn(|i| match self.form {
                Byte(table, controls) => self.meaning(table, controls, i as u8 + 0x80),
                Utf8 | Bytes(_) | HighBytes(_) | Own(_) | Unknown => None,
            })
        })
    }

    fn meaning(
        &self,
        table: &'static encoding_rs::Encoding,
        controls: Controls,
        byte: u8,
    ) -> Option<char> {
        let bytes = [byte];
        let found = table.decode_without_bom_handling_and_without_replacement(&bytes);
        let found = found.and_then(|text| text.chars().next());
        match (byte, controls) {
            (0x80..0xa0, Latin1) => Some(char::from(byte)),
            // The web's KOI8-U has two letters of another language here.
            (0xae, OfTable) if self.name == "KOI8U" => Some('\u{255d}'),
            (0xbe, OfTable) if self.name == "KOI8U" => Some('\u{256c}'),
            (_, Latin1) => found,
            (_, OfTable) => found.filter(|c| !('\u{80}'..'\u{a0}').contains(c)),
        }
    }

    fn write(
        &self,
        table: &'static encoding_rs::Encoding,
        text: &str,
        bytes: &mut Vec<u8>,
    ) -> Result<(), SqlError> {
        let mut encoder = table.new_encoder();
        let mut rest = text;
        loop {
            // Enough for any character that a set of several bytes has.
            bytes.reserve(rest.len() * 2 + 16);
            let (result, read) =
                encoder.encode_from_utf8_to_vec_without_replacement(rest, bytes, true);
            match result {
                EncoderResult::InputEmpty => return Ok(()),
                EncoderResult::OutputFull => rest = &rest[read..],
                EncoderResult::Unmappable(c) => return Err(self.has_not(c)),
            }
        }
    }

    fn invalid(&self, sequence: &[u8]) -> SqlError {
        let (name, sequence) = (self.name, hex(sequence));
        let message = format!("invalid byte sequence for encoding \"{name}\": {sequence}");
        SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
    }

    /// The error for a valid sequence that stands for nothing.
    fn unmapped(&self, sequence: &[u8]) -> SqlError {
        let (name, sequence) = (self.name, hex(sequence));
        let message = format!(
            "character with byte sequence {sequence} in encoding \"{name}\" has no equivalent in encoding \"UTF8\""
        );
        SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, message)
    }

    fn has_not(&self, c: char) -> SqlError {
        let sequence = hex(c.encode_utf8(&mut [0; 4]).as_bytes());
        SqlError::new(
            SqlState::UNTRANSLATABLE_CHARACTER,
            format!(
                "character with byte sequence {sequence} in encoding \"UTF8\" has no equivalent in encoding \"{}\"",
                self.name
            ),
        )
    }
}

/// `0xc3 0xa9`
fn hex(bytes: &[u8]) -> String {
    let bytes: Vec<String> = bytes.iter().map(|byte| format!("0x{byte:02x}")).collect();
    bytes.join(" ")
}

/// See [`Encoding::reader`].
pub struct Reader {
    set: &'static Set,
    decoder: Option<encoding_rs::Decoder>,
    /// The bytes of a character whose end has not arrived, for sets with tables of their own.
    begun: Vec<u8>,
}

impl Reader {
    /// Appends the next piece of the text as UTF-8; `last`: nothing comes after it. Text read
    /// before an error is appended. UTF-8 itself is not checked.
    ///
    /// # Errors
    /// 22021, or 22P05 for a byte that stands for nothing.
    pub fn read(&mut self, bytes: &[u8], last: bool, out: &mut Vec<u8>) -> Result<(), SqlError> {
        if let Some(decoder) = &mut self.decoder {
            let room = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
            let mut text = String::with_capacity(room.unwrap_or(usize::MAX / 2));
            let (result, read) =
                decoder.decode_to_string_without_replacement(bytes, &mut text, last);
            out.extend(text.as_bytes());
            let DecoderResult::Malformed(length, after) = result else {
                return Ok(());
            };
            // The invalid sequence may have begun in the previous piece.
            let end = read.saturating_sub(after.into());
            let sequence = &bytes[end.saturating_sub(length.into())..end];
            return Err(self.set.invalid(sequence));
        }
        match self.set.form {
            Own(table) => return self.read_own(table, bytes, last, out),
            Byte(..) => {}
            Utf8 | Bytes(_) | HighBytes(_) | Unknown => {
                out.extend(bytes);
                return Ok(());
            }
        }
        let high = self.set.high_bytes();
        for byte in bytes {
            let Some(i) = byte.checked_sub(0x80) else {
                out.push(*byte);
                continue;
            };
            let Some(c) = high[usize::from(i)] else {
                return Err(self.set.unmapped(&[*byte]));
            };
            out.extend(c.encode_utf8(&mut [0; 4]).as_bytes());
        }
        Ok(())
    }

    fn read_own(
        &mut self,
        table: &Table,
        bytes: &[u8],
        last: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), SqlError> {
        let mut joined = std::mem::take(&mut self.begun);
        let mut rest = if joined.is_empty() {
            bytes
        } else {
            joined.extend(bytes);
            &joined
        };
        while let Some(first) = rest.first() {
            if first.is_ascii() {
                out.push(*first);
                rest = &rest[1..];
                continue;
            }
            let Some((character, after)) = rest.split_at_checked(table.length(*first)) else {
                if last {
                    return Err(self.set.invalid(rest));
                }
                self.begun = rest.to_vec();
                return Ok(());
            };
            table.read(character, out).map_err(|fault| match fault {
                Fault::Invalid => self.set.invalid(character),
                Fault::Unmapped => self.set.unmapped(character),
            })?;
            rest = after;
        }
        Ok(())
    }
}

impl Default for Encoding {
    fn default() -> Encoding {
        Encoding::utf8()
    }
}

impl PartialEq for Encoding {
    fn eq(&self, other: &Encoding) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl Eq for Encoding {}

impl fmt::Debug for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str) -> Encoding {
        Encoding::by_name(name).unwrap().unwrap()
    }

    fn read(name: &str, pieces: &[&[u8]]) -> Result<String, SqlError> {
        let (mut reader, mut out) = (named(name).reader(), vec![]);
        for (i, piece) in pieces.iter().enumerate() {
            reader.read(piece, i + 1 == pieces.len(), &mut out)?;
        }
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn text_goes_there_and_back_in_pieces() {
        for (name, text, bytes) in [
            ("windows-1250", "Příliš €", &b"P\xf8\xedli\x9a \x80"[..]),
            ("LATIN1", "é\u{80}", b"\xe9\x80"),
            ("latin5", "ğ\u{99}", b"\xf0\x99"),
            ("Koi8U", "╝є", b"\xae\xa4"),
            ("SJIS", "表x", b"\x95\x5cx"),
            ("EUC_JP", "日本", b"\xc6\xfc\xcb\xdc"),
            ("EUC_KR", "한", b"\xc7\xd1"),
            ("gbk", "中文", b"\xd6\xd0\xce\xc4"),
            ("euc_tw", "中兣", b"\xc4\xe3\xa2\xfe"),
            ("EUC_JIS_2004", "aか゚か", b"a\xa4\xf7\xa4\xab"),
            ("shift-jis-2004", "表ｱ￥", b"\x95\x5c\xb1\x81\x8f"),
            ("johab", "中", b"\xf3\xe9"),
            ("UTF-8", "ž", b"\xc5\xbe"),
        ] {
            assert_eq!(named(name).write(text).unwrap(), bytes, "{name}");
            assert_eq!(read(name, &[bytes]).unwrap(), text, "{name}");
            let single: Vec<&[u8]> = bytes.chunks(1).collect();
            assert_eq!(read(name, &single).unwrap(), text, "{name}");
        }
    }

    #[test]
    fn what_a_set_does_not_have_is_an_error() {
        let state = |result: Result<_, SqlError>| result.unwrap_err().sqlstate;
        for (name, text) in [
            ("win1250", "中"),
            ("euc_kr", "똠"),
            ("euc_cn", "€"),
            ("latin1", "€"),
        ] {
            assert_eq!(
                state(named(name).write(text).map(drop)),
                SqlState::UNTRANSLATABLE_CHARACTER,
                "{name}"
            );
        }
        assert_eq!(
            state(read("win1250", &[b"\x81"]).map(drop)),
            SqlState::UNTRANSLATABLE_CHARACTER
        );
        assert_eq!(
            state(read("gb18030", &[b"a\xff"]).map(drop)),
            SqlState::CHARACTER_NOT_IN_REPERTOIRE
        );
        assert_eq!(
            state(read("gbk", &[b"a\xd6"]).map(drop)),
            SqlState::CHARACTER_NOT_IN_REPERTOIRE
        );
        assert!(Encoding::by_name("latin11").is_none() && Encoding::by_name("").is_none());
        for (name, bytes, expected) in [
            (
                "johab",
                &b"\x88\x61"[..],
                SqlState::CHARACTER_NOT_IN_REPERTOIRE,
            ),
            ("johab", b"\x8f\xa1\xa1", SqlState::UNTRANSLATABLE_CHARACTER),
            (
                "euc_tw",
                b"a\x8e\xa1",
                SqlState::CHARACTER_NOT_IN_REPERTOIRE,
            ),
            (
                "shift_jis_2004",
                b"\xfc\xfc",
                SqlState::UNTRANSLATABLE_CHARACTER,
            ),
        ] {
            assert_eq!(state(read(name, &[bytes]).map(drop)), expected, "{name}");
        }
        assert_eq!(
            state(named("euc_tw").write("é").map(drop)),
            SqlState::UNTRANSLATABLE_CHARACTER
        );
        let without = Encoding::by_name("mule-internal").unwrap();
        assert_eq!(without, Err("MULE_INTERNAL"));
    }
}
