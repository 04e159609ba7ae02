//! Which file and line a row of COPY FROM has come from.

use planner::plans::CopyFormat;

/// Lines are numbered through all files of a statement. This finds the file of such a number.
pub struct Origins {
    table: String,
    unit: &'static str,
    /// Each file, with the number of lines before it and what they are called.
    files: Vec<(u64, String, &'static str)>,
}

impl Origins {
    pub fn new(table: &str, format: CopyFormat) -> Origins {
        Origins {
            table: table.to_owned(),
            unit: if format == CopyFormat::Parquet {
                "row"
            } else {
                "line"
            },
            files: vec![],
        }
    }

    pub fn begin_file(&mut self, name: &str, lines_before: u64) {
        self.files.push((lines_before, name.to_owned(), self.unit));
    }

    /// The current data is a JSON array, whose elements are counted instead of lines.
    pub fn count_elements(&mut self) {
        let of_file = self.files.last_mut().map(|(.., unit)| unit);
        *of_file.unwrap_or(&mut self.unit) = "element";
    }

    pub fn has_files(&self) -> bool {
        !self.files.is_empty()
    }

    /// The context of an error, such as `COPY t, line 3` or `COPY t, file "a.csv", line 3`.
    pub fn context(&self, line: u64) -> String {
        let Origins { table, unit, files } = self;
        match files.iter().rfind(|(before, ..)| *before < line) {
            Some((before, file, unit)) => {
                format!("COPY {table}, file \"{file}\", {unit} {}", line - before)
            }
            None => format!("COPY {table}, {unit} {line}"),
        }
    }

    /// The context of an error about the current file as a whole.
    pub fn file_context(&self) -> String {
        let file = self.files.last().map_or("", |(_, file, _)| file);
        format!("COPY {}, file \"{file}\"", self.table)
    }
}
