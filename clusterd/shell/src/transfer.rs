//! Connects a statement with the shell's output, and its COPY with a source or a file.

use crate::error::{Error, Result};
use crate::input::{InlineData, Script};
use crate::output::Output;
use crate::session::{Event, Exchange};
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

/// Where the data of COPY FROM STDIN come from.
pub enum CopySource<'a, 'b> {
    None,
    /// The lines after the statement.
    Inline(&'a mut InlineData<'b>),
    /// All bytes of a file.
    File(&'a mut Script),
}

pub struct Transfer<'a, 'b, 'c, W> {
    output: &'c mut Output<W>,
    source: CopySource<'a, 'b>,
    /// Takes the data of COPY TO STDOUT in place of the output.
    file: Option<(&'c Path, BufWriter<File>)>,
}

impl<'a, 'b, 'c, W: Write> Transfer<'a, 'b, 'c, W> {
    /// The file is opened before the statement runs, which may delete the rows that it returns. It is emptied
    /// only when the server has accepted the statement.
    pub fn new(
        output: &'c mut Output<W>,
        source: CopySource<'a, 'b>,
        path: Option<&'c Path>,
    ) -> Result<Self> {
        let open = |path| {
            let opened = File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(path);
            let file = opened.map_err(|error| cannot_write(path, &error))?;
            Ok((path, BufWriter::new(file)))
        };
        Ok(Transfer {
            output,
            source,
            file: path.map(open).transpose()?,
        })
    }

    pub fn finish(self) -> Result<()> {
        self.output.end_statement()
    }
}

impl<W: Write> Exchange for Transfer<'_, '_, '_, W> {
    fn handle(&mut self, event: Event<'_>) -> Result<()> {
        let Some((path, file)) = &mut self.file else {
            return self.output.handle(event);
        };
        let failed = |error| cannot_write(path, &error);
        match event {
            // Pipes and devices have no length.
            Event::CopyOut if !path.is_file() => Ok(()),
            Event::CopyOut => file.get_ref().set_len(0).map_err(failed),
            Event::CopyData(data) => file.write_all(data).map_err(failed),
            Event::Columns(_)
            | Event::Row(_)
            | Event::Complete(_)
            | Event::Drained
            | Event::Pause => {
                file.flush().map_err(failed)?;
                self.output.handle(event)
            }
        }
    }

    fn read_copy_data(&mut self, data: &mut Vec<u8>) -> Result<()> {
        match &mut self.source {
            CopySource::None => Ok(()),
            CopySource::Inline(lines) => lines.read_chunk(data),
            CopySource::File(file) => file.read_chunk(data),
        }
    }
}

fn cannot_write(path: &Path, error: &io::Error) -> Error {
    Error::file("write", &path.display().to_string(), error)
}
