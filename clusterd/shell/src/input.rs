//! Sources of lines: the terminal, and scripts.

use crate::error::{Error, Result};
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

/// A node takes no larger statement or line of COPY.
pub const STATEMENT_BYTES_MAX: usize = 64 << 20;
/// COPY data are sent in messages of about this size.
const COPY_CHUNK_BYTES: usize = 64 << 10;

pub trait Lines {
    /// Appends one line with its line break, or nothing at the end of the input.
    fn read_line(&mut self, prompt: &str, line: &mut Vec<u8>) -> Result<()>;
}

/// A file or standard input.
pub struct Script {
    name: String,
    reader: Box<dyn BufRead>,
    is_at_start: bool,
}

impl Script {
    pub fn open(path: &Path) -> Result<Script> {
        if path == Path::new("-") {
            return Ok(Script::standard_input());
        }
        let name = path.display().to_string();
        let file = File::open(path).map_err(|error| Error::file("read", &name, &error))?;
        Ok(Script::new(name, file))
    }

    pub fn standard_input() -> Script {
        Script::new("stdin".to_owned(), std::io::stdin())
    }

    fn new(name: String, reader: impl Read + 'static) -> Script {
        Script {
            name,
            reader: Box::new(BufReader::with_capacity(COPY_CHUNK_BYTES, reader)),
            is_at_start: true,
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Appends some bytes as they are, or nothing at the end.
    pub fn read_chunk(&mut self, data: &mut Vec<u8>) -> Result<()> {
        let chunk = self.reader.fill_buf();
        let chunk = chunk.map_err(|error| Error::file("read", &self.name, &error))?;
        data.extend_from_slice(chunk);
        let length = chunk.len();
        self.reader.consume(length);
        Ok(())
    }
}

impl Lines for Script {
    fn read_line(&mut self, _prompt: &str, line: &mut Vec<u8>) -> Result<()> {
        const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
        let start = line.len();
        let mut limited = (&mut self.reader).take(STATEMENT_BYTES_MAX as u64 + 1);
        let read = limited.read_until(b'\n', line);
        if read.map_err(|error| Error::file("read", &self.name, &error))? > STATEMENT_BYTES_MAX {
            return Err(Error::Input("a line is longer than 64 MiB".to_owned()));
        }
        if std::mem::take(&mut self.is_at_start) && line[start..].starts_with(BYTE_ORDER_MARK) {
            line.drain(start..start + BYTE_ORDER_MARK.len());
        }
        Ok(())
    }
}

/// The data of COPY FROM STDIN among the lines of a script or a terminal. They end with `\.`.
pub struct InlineData<'a> {
    lines: &'a mut dyn Lines,
    lines_read: usize,
    has_ended: bool,
}

impl<'a> InlineData<'a> {
    pub fn new(lines: &'a mut dyn Lines) -> InlineData<'a> {
        InlineData {
            lines,
            lines_read: 0,
            has_ended: false,
        }
    }

    pub fn lines_read(&self) -> usize {
        self.lines_read
    }

    /// Appends some lines, or nothing at their end.
    pub fn read_chunk(&mut self, data: &mut Vec<u8>) -> Result<()> {
        while !self.has_ended && data.len() < COPY_CHUNK_BYTES {
            let start = data.len();
            self.lines.read_line("copy (end with \\.)> ", data)?;
            self.lines_read += 1;
            self.has_ended = matches!(&data[start..], b"" | b"\\." | b"\\.\n" | b"\\.\r\n");
            if self.has_ended {
                data.truncate(start);
            }
        }
        Ok(())
    }
}
