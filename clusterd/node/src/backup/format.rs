//! The backup file format: a format number, followed by sections with lengths and checksums.
//!
//! ```text
//! file     magic 16 | format 4 | section ...
//! section  kind 4 | payload bytes 4 | checksum 8 | payload
//! ```
//! Numbers are little-endian. The sections are, in this order:
//!
//! | kind | how many | payload |
//! |---|---|---|
//! | header | one | the [`Header`] as JSON |
//! | list | any | [`PartFile`]s as JSON: all parts of the state |
//! | state | any | together, the output of [`state::State::write_snapshot`] |
//! | part, then its data | any | a [`PartId`] as JSON; the bytes of that file |
//! | end | one | the total number of bytes of the state |
//!
//! A checksum is the XXH3 of kind, length and payload, with the section's number as seed; so a
//! missing, repeated or misplaced section is detected like a flipped bit.
//!
//! Listed parts may be left out, if they are stored beside the file. The list comes first so that
//! unused parts can be found without reading states.
//!
//! A release refuses format numbers above its own. A backup without parts has format 1.

mod read;

use bytes::{Buf, Bytes, BytesMut};
use parts::{Part, PartId};
use repr::Level;
use serde::{Deserialize, Serialize};
use state::State;
use std::io::{self, Write};
use xxhash_rust::xxh3::Xxh3;

pub use read::{ReadError, Reader};

const MAGIC: [u8; 16] = *b"clusterd backup\n";
/// The highest format that this release reads.
const FORMAT: u32 = 2;
const FORMAT_WITHOUT_PARTS: u32 = 1;
const PREAMBLE_BYTES: usize = MAGIC.len() + 4;
const SECTION_HEAD_BYTES: usize = 16;
/// Maximum payload of a section of the state or of a part.
const SECTION_BYTES: usize = 256 << 10;
/// Maximum payload of any section, because a reader keeps one section in memory.
const SECTION_BYTES_MAX: usize = 16 << 20;
/// Parts in one section of the list.
const LIST_PARTS: usize = 1024;

const KIND_HEADER: u32 = 1;
const KIND_STATE: u32 = 2;
const KIND_END: u32 = 3;
const KIND_LIST: u32 = 4;
const KIND_PART: u32 = 5;
const KIND_DATA: u32 = 6;

/// Metadata of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The release that wrote it.
    pub release: String,
    /// The feature level that is needed to read the state.
    pub level: Level,
    /// Id of the backed-up environment, as 32 hexadecimal digits.
    pub environment: String,
    /// The environment's timestamp of the backup, in microseconds since the Unix epoch.
    pub timestamp: u64,
    /// Approximately the size of the state, without its parts.
    pub stored_bytes: u64,
}

impl Header {
    pub fn of(state: &State) -> Header {
        Header {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            level: state.catalog().level,
            environment: format!("{:032x}", state.environment()),
            timestamp: state.last_ts(),
            stored_bytes: state.snapshot_bytes(),
        }
    }
}

/// The size and checksum by which a part's file is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartFile {
    pub id: PartId,
    pub bytes: u64,
    pub checksum: u64,
}

impl PartFile {
    pub fn of(part: &Part) -> PartFile {
        PartFile {
            id: part.id,
            bytes: part.bytes,
            checksum: part.checksum,
        }
    }
}

/// Why a backup file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error("this is not a clusterd backup")]
    Foreign,
    #[error(
        "the backup has format {found}, and clusterd {} reads formats up to {}: use the release that wrote it, or a newer one",
        env!("CARGO_PKG_VERSION"),
        FORMAT
    )]
    Newer { found: u32 },
    #[error(
        "the backup was written by clusterd {release} at feature level {level}, and clusterd {} knows levels up to {}: use that release, or a newer one",
        env!("CARGO_PKG_VERSION"),
        Level::NEWEST
    )]
    NewerLevel { release: String, level: Level },
    #[error("the backup is damaged at byte {offset}: {reason}. Use another one")]
    Damaged { offset: u64, reason: &'static str },
    #[error("the backup is not complete: it ends at byte {offset}. Use another one")]
    CutShort { offset: u64 },
    #[error(
        "the backup lacks the part {0}. If the file is in a repository, name the repository instead"
    )]
    MissingPart(PartId),
}

/// Writes a backup: the header, then the state, which is written through [`Write`], then parts,
/// then the end. `emit` is called with whole sections.
pub struct Sections<F> {
    emit: F,
    number: u64,
    payload: Vec<u8>,
    state_bytes: u64,
}

impl<F: FnMut(Bytes) -> io::Result<()>> Sections<F> {
    /// # Errors
    /// Those of `emit`; this applies to all other methods, too.
    pub fn begin(header: &Header, parts: &[PartFile], mut emit: F) -> io::Result<Self> {
        let format = if parts.is_empty() {
            FORMAT_WITHOUT_PARTS
        } else {
            FORMAT
        };
        let preamble = [&MAGIC[..], &format.to_le_bytes()].concat();
        emit(preamble.into())?;
        let mut sections = Sections {
            emit,
            number: 0,
            payload: Vec::with_capacity(SECTION_BYTES),
            state_bytes: 0,
        };
        sections.section(KIND_HEADER, &serde_json::to_vec(header)?)?;
        for list in parts.chunks(LIST_PARTS) {
            sections.section(KIND_LIST, &serde_json::to_vec(list)?)?;
        }
        Ok(sections)
    }

    /// Adds the whole file of a listed part.
    pub fn part(&mut self, id: PartId, pieces: &[Bytes]) -> io::Result<()> {
        self.end_section()?;
        self.section(KIND_PART, &serde_json::to_vec(&id)?)?;
        let mut data = pieces.iter().flat_map(|piece| piece.chunks(SECTION_BYTES));
        data.try_for_each(|data| self.section(KIND_DATA, data))
    }

    pub fn finish(mut self) -> io::Result<()> {
        self.end_section()?;
        let total = self.state_bytes.to_le_bytes();
        self.section(KIND_END, &total)
    }

    fn end_section(&mut self) -> io::Result<()> {
        if self.payload.is_empty() {
            return Ok(());
        }
        let mut payload = std::mem::take(&mut self.payload);
        self.state_bytes += payload.len() as u64;
        self.section(KIND_STATE, &payload)?;
        payload.clear();
        self.payload = payload;
        Ok(())
    }

    fn section(&mut self, kind: u32, payload: &[u8]) -> io::Result<()> {
        let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
        let mut section = BytesMut::with_capacity(SECTION_HEAD_BYTES + payload.len());
        section.extend_from_slice(&kind.to_le_bytes());
        section.extend_from_slice(&length.to_le_bytes());
        section.extend_from_slice(&checksum(self.number, kind, payload).to_le_bytes());
        section.extend_from_slice(payload);
        self.number += 1;
        (self.emit)(section.freeze())
    }
}

impl<F: FnMut(Bytes) -> io::Result<()>> Write for Sections<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(SECTION_BYTES - self.payload.len());
        self.payload.extend_from_slice(&bytes[..count]);
        if self.payload.len() == SECTION_BYTES {
            self.end_section()?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn checksum(number: u64, kind: u32, payload: &[u8]) -> u64 {
    let mut hasher = Xxh3::with_seed(number);
    hasher.update(&kind.to_le_bytes());
    hasher.update(&(payload.len() as u64).to_le_bytes());
    hasher.update(payload);
    hasher.digest()
}

/// A section whose checksum is correct.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Section {
    Header(Header),
    List(Vec<PartFile>),
    State(Bytes),
    Part(PartId),
    Data(Bytes),
    End,
}

/// Splits a backup into sections.
#[derive(Clone, Debug, Default)]
struct Checker {
    offset: u64,
    sections: u64,
    state_bytes: u64,
    has_preamble: bool,
    ended: bool,
}

impl Checker {
    /// Removes the next section from the beginning of `input`; `None` if it is incomplete.
    ///
    /// # Errors
    /// If the file is damaged, or this release is too old for it.
    fn next(&mut self, input: &mut BytesMut) -> Result<Option<Section>, FormatError> {
        if !self.has_preamble && !self.preamble(input)? {
            return Ok(None);
        }
        if self.ended && !input.is_empty() {
            return Err(self.damaged("there is data after its end"));
        }
        if input.len() < SECTION_HEAD_BYTES {
            return Ok(None);
        }
        let mut head = &input[..SECTION_HEAD_BYTES];
        let (kind, length, expected) = (head.get_u32_le(), head.get_u32_le(), head.get_u64_le());
        let length = length as usize;
        if length > SECTION_BYTES_MAX {
            return Err(self.damaged("the length of a section is wrong"));
        }
        if input.len() < SECTION_HEAD_BYTES + length {
            return Ok(None);
        }
        let payload = &input[SECTION_HEAD_BYTES..SECTION_HEAD_BYTES + length];
        if checksum(self.sections, kind, payload) != expected {
            return Err(self.damaged("the checksum of a section is wrong"));
        }
        let mut section = input.split_to(SECTION_HEAD_BYTES + length).freeze();
        section.advance(SECTION_HEAD_BYTES);
        let section = self.section(kind, section)?;
        self.offset += (SECTION_HEAD_BYTES + length) as u64;
        self.sections += 1;
        Ok(Some(section))
    }

    /// # Errors
    /// If the file must not end here. `rest` is the input that [`Checker::next`] has not consumed.
    fn finish(&self, rest: &[u8]) -> Result<(), FormatError> {
        match self.ended && rest.is_empty() {
            true => Ok(()),
            false if !self.has_preamble && !MAGIC.starts_with(&rest[..rest.len().min(16)]) => {
                Err(FormatError::Foreign)
            }
            false => Err(FormatError::CutShort {
                offset: self.offset + rest.len() as u64,
            }),
        }
    }

    fn preamble(&mut self, input: &mut BytesMut) -> Result<bool, FormatError> {
        if input.len() < PREAMBLE_BYTES {
            return Ok(false);
        }
        let mut preamble = input.split_to(PREAMBLE_BYTES);
        if preamble[..MAGIC.len()] != MAGIC {
            return Err(FormatError::Foreign);
        }
        preamble.advance(MAGIC.len());
        let found = preamble.get_u32_le();
        if found > FORMAT {
            return Err(FormatError::Newer { found });
        }
        self.offset = PREAMBLE_BYTES as u64;
        self.has_preamble = true;
        Ok(true)
    }

    fn section(&mut self, kind: u32, mut payload: Bytes) -> Result<Section, FormatError> {
        match (kind, self.sections) {
            (KIND_HEADER, 0) => {
                let header: Header = serde_json::from_slice(&payload)
                    .map_err(|_| self.damaged("its header cannot be read"))?;
                if header.level > Level::NEWEST {
                    let Header { release, level, .. } = header;
                    return Err(FormatError::NewerLevel { release, level });
                }
                Ok(Section::Header(header))
            }
            (KIND_STATE, 1..) => {
                self.state_bytes += payload.len() as u64;
                Ok(Section::State(payload))
            }
            (KIND_LIST, 1..) => serde_json::from_slice(&payload)
                .map(Section::List)
                .map_err(|_| self.damaged("its list of parts cannot be read")),
            (KIND_PART, 1..) => serde_json::from_slice(&payload)
                .map(Section::Part)
                .map_err(|_| self.damaged("the name of a part cannot be read")),
            (KIND_DATA, 1..) => Ok(Section::Data(payload)),
            (KIND_END, 1..) if payload.len() == 8 && payload.get_u64_le() == self.state_bytes => {
                self.ended = true;
                Ok(Section::End)
            }
            _ => Err(self.damaged("a section is out of place")),
        }
    }

    fn damaged(&self, reason: &'static str) -> FormatError {
        FormatError::Damaged {
            offset: self.offset,
            reason,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::Command;

    fn state() -> State {
        let mut state = State::new();
        let init = Command::Init {
            environment: 7,
            generation: 1,
            wall_us: 1_000_000,
            superusers: vec!["u".repeat(700_000)],
        };
        state.apply(1, &init);
        state
    }

    fn write(header: &Header, state: &State) -> Vec<u8> {
        let mut file = vec![];
        let emit = |bytes: Bytes| {
            file.extend_from_slice(&bytes);
            Ok(())
        };
        let mut sections = Sections::begin(header, &[], emit).unwrap();
        state.write_snapshot(&mut sections).unwrap();
        sections.finish().unwrap();
        file
    }

    fn read(file: &[u8]) -> Result<(Header, State), ReadError> {
        let mut reader = Reader::open(file)?;
        let read = (reader.header().clone(), reader.state()?);
        reader.finish().map(|()| read)
    }

    fn error(file: &[u8]) -> String {
        read(file).map(|_| ()).unwrap_err().to_string()
    }

    #[test]
    fn a_state_comes_back_from_its_file() {
        let state = state();
        let file = write(&Header::of(&state), &state);
        let (header, read) = read(&file[..]).unwrap();
        assert_eq!(header, Header::of(&state));
        assert_eq!(
            (read.hash(), read.catalog()),
            (state.hash(), state.catalog())
        );
    }

    #[test]
    fn every_flipped_missing_or_added_byte_is_detected() {
        let state = state();
        let file = write(&Header::of(&state), &state);
        assert!(file.len() > 2 * SECTION_BYTES);
        let edges = (0..300).chain(file.len() - 60..file.len());
        for at in edges.chain((0..file.len()).step_by(9973)) {
            let mut bad = file.clone();
            bad[at] ^= 0x10;
            assert!(read(&bad[..]).is_err(), "flipped at {at}");
            let cut = error(&file[..at]);
            let expected = format!("it ends at byte {at}.");
            assert!(cut.contains(&expected), "cut at {at}: {cut}");
        }
        let doubled = [&file[..], &file].concat();
        assert!(error(&doubled).contains("there is data after its end"));
        // A missing section.
        let second = PREAMBLE_BYTES
            + SECTION_HEAD_BYTES
            + serde_json::to_vec(&Header::of(&state)).unwrap().len();
        let third = second + SECTION_HEAD_BYTES + SECTION_BYTES;
        let missing = [&file[..second], &file[third..]].concat();
        assert!(error(&missing).contains("checksum"));
    }

    #[test]
    fn unsupported_files_are_refused_with_a_reason() {
        let state = state();
        assert_eq!(
            error(b"PGDMP and more of the same"),
            "this is not a clusterd backup"
        );
        assert_eq!(error(b"PG"), "this is not a clusterd backup");
        let mut newer = write(&Header::of(&state), &state);
        newer[MAGIC.len()] = 9;
        let words = error(&newer);
        assert!(words.starts_with("the backup has format 9"), "{words}");
        let header = Header {
            release: "7.1.0".to_owned(),
            level: Level(70),
            ..Header::of(&state)
        };
        let words = error(&write(&header, &state));
        assert!(
            words.contains("clusterd 7.1.0 at feature level 70"),
            "{words}"
        );
    }
}
