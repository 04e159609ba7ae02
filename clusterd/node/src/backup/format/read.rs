//! Reads and checks a backup, with one section in memory at a time.

use super::{Checker, FormatError, Header, PartFile, SECTION_BYTES, Section};
use bytes::{Buf, Bytes, BytesMut};
use parts::{Checksum, PartId};
use state::State;
use std::collections::BTreeMap;
use std::io::{self, Read};

/// Why reading a backup failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the backup is whole, but its state cannot be read: {0}")]
    State(#[source] state::state::SnapshotError),
}

type Result<T> = std::result::Result<T, ReadError>;

/// Gives the state, and then each part. Data that the caller skips is checked as well.
pub struct Reader<R> {
    input: Input<R>,
    header: Header,
    unread: BTreeMap<PartId, PartFile>,
    /// The part that is being read, and the size and checksum of its data so far.
    current: Option<(PartFile, u64, Box<Checksum>)>,
}

impl<R: Read> Reader<R> {
    /// Reads the header and the list of parts.
    pub fn open(source: R) -> Result<Self> {
        let mut input = Input {
            source,
            buffer: BytesMut::new(),
            checker: Checker::default(),
            peeked: None,
        };
        let Some(Section::Header(header)) = input.next()? else {
            return Err(input.damaged("it has no header"));
        };
        let mut unread = BTreeMap::new();
        while let Some(Section::List(list)) =
            input.next_if(|next| matches!(next, Section::List(_)))?
        {
            unread.extend(list.into_iter().map(|part| (part.id, part)));
        }
        Ok(Reader {
            input,
            header,
            unread,
            current: None,
        })
    }

    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The listed parts that [`Reader::next_part`] has not returned.
    pub fn unread_parts(&self) -> Vec<PartFile> {
        self.unread.values().copied().collect()
    }

    /// Decodes the state, whose parts are exactly those of the list.
    pub fn state(&mut self) -> Result<State> {
        let mut bytes = StateBytes {
            reader: self,
            piece: Bytes::new(),
            failed: None,
        };
        let state = State::read_snapshot(&mut bytes);
        if let Some(error) = bytes.failed {
            return Err(error);
        }
        let state = state.map_err(ReadError::State)?;
        if !bytes.piece.is_empty() || self.next_piece()?.is_some() {
            return Err(self.input.damaged("it holds more than a state"));
        }
        let needed = state
            .parts()
            .values()
            .map(|listed| PartFile::of(&listed.part));
        if !needed.eq(self.unread_parts()) {
            return Err(self
                .input
                .damaged("its state has other parts than its list"));
        }
        Ok(state)
    }

    /// The next bytes of the state, or of the current part. `None` at their end, if they were intact.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>> {
        // Without a look ahead, so that a whole part is of use even if the source fails after it.
        if let Some((part, bytes, checksum)) = &self.current
            && *bytes >= part.bytes
        {
            return if checksum.digest() == part.checksum {
                Ok(None)
            } else {
                Err(self.input.damaged("the checksum of a part is wrong"))
            };
        }
        let next = self
            .input
            .next_if(|next| matches!(next, Section::State(_) | Section::Data(_)))?;
        match (next, &mut self.current) {
            (Some(Section::State(piece)), None) => Ok(Some(piece)),
            (Some(Section::Data(piece)), Some((_, bytes, checksum))) => {
                *bytes += piece.len() as u64;
                checksum.update(&piece);
                Ok(Some(piece))
            }
            (Some(_), _) => Err(self.input.damaged("a section is out of place")),
            (None, Some(_)) => Err(self.input.damaged("a part is too short")),
            (None, None) => Ok(None),
        }
    }

    /// Goes to the next part. `None` at the end of the file.
    pub fn next_part(&mut self) -> Result<Option<PartFile>> {
        while self.next_piece()?.is_some() {}
        match self.input.next()? {
            Some(Section::Part(id)) => {
                let part = self
                    .unread
                    .remove(&id)
                    .ok_or_else(|| self.input.damaged("a part is not listed"))?;
                self.current = Some((part, 0, Box::default()));
                Ok(Some(part))
            }
            // There must be no more data.
            Some(Section::End) | None => self.input.next().map(|_| None),
            Some(Section::Header(_) | Section::List(_) | Section::State(_) | Section::Data(_)) => {
                Err(self.input.damaged("a section is out of place"))
            }
        }
    }

    /// Reads the rest of a file that has to contain all its parts.
    pub fn finish(mut self) -> Result<()> {
        while self.next_part()?.is_some() {}
        match self.unread.keys().next() {
            Some(id) => Err(FormatError::MissingPart(*id).into()),
            None => Ok(()),
        }
    }
}

struct Input<R> {
    source: R,
    buffer: BytesMut,
    checker: Checker,
    peeked: Option<Section>,
}

impl<R: Read> Input<R> {
    /// The next section; `None` at the end of the file.
    fn next(&mut self) -> Result<Option<Section>> {
        if self.peeked.is_some() {
            return Ok(self.peeked.take());
        }
        loop {
            if let Some(section) = self.checker.next(&mut self.buffer)? {
                return Ok(Some(section));
            }
            let before = self.buffer.len();
            self.buffer.resize(before + SECTION_BYTES, 0);
            let read = self.source.read(&mut self.buffer[before..]);
            self.buffer.truncate(before + *read.as_ref().unwrap_or(&0));
            if read? == 0 {
                self.checker.finish(&self.buffer)?;
                return Ok(None);
            }
        }
    }

    fn next_if(&mut self, is_wanted: fn(&Section) -> bool) -> Result<Option<Section>> {
        self.peeked = self.next()?;
        Ok(self.peeked.take_if(|section| is_wanted(section)))
    }

    fn damaged(&self, reason: &'static str) -> ReadError {
        self.checker.damaged(reason).into()
    }
}

struct StateBytes<'a, R> {
    reader: &'a mut Reader<R>,
    piece: Bytes,
    /// The first error, because `read` can only return its text.
    failed: Option<ReadError>,
}

impl<R: Read> Read for StateBytes<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.reader.next_piece() {
                Ok(Some(piece)) => self.piece = piece,
                Ok(None) => return Ok(0),
                Err(error) => {
                    let text = io::Error::other(error.to_string());
                    self.failed = Some(error);
                    return Err(text);
                }
            }
        }
        let count = buffer.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}
