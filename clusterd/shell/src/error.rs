//! The errors of the shell and of the server, their texts, and the exit codes.

use crate::output::text::{Visible, visible};
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::ErrorFields;
use std::{fmt, io};
use unicode_width::UnicodeWidthStr;

pub const EXIT_INTERRUPTED: u8 = 130;
/// Characters that are shown on each side of an error's position.
const CONTEXT_CHARS: usize = 36;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Server(Box<Report>),
    /// A command or a script is wrong, or a file cannot be used.
    #[error("{0}")]
    Input(String),
    /// A connection parameter is wrong.
    #[error("{0}")]
    Target(String),
    /// Each line has a node and the reason.
    #[error("cannot connect to {0}")]
    Connect(String),
    #[error("the server asks for a password: set PGPASSWORD, or write it to ~/.pgpass")]
    NoPassword,
    #[error("{0}")]
    Transport(String),
    #[error(
        "the connection to {node} was lost: {cause}\nThe statement may or may not have taken effect. It was not repeated."
    )]
    OutcomeUnknown { node: String, cause: String },
    #[error("the statement was not run, because {0}")]
    StateLost(&'static str),
    #[error("cannot write to standard output: {0}. The last statement may have taken effect.")]
    Output(io::Error),
    #[error("cannot use the terminal: {0}")]
    Terminal(io::Error),
    #[error("interrupted")]
    Interrupted,
    #[error("interrupted too late: the statement has completed, but its output may be cut short")]
    InterruptedLate,
    #[error("{place}: {error}")]
    At { place: String, error: Box<Error> },
}

impl Error {
    pub fn transport(cause: impl fmt::Display) -> Error {
        Error::Transport(cause.to_string())
    }

    pub fn file(action: &str, name: &str, cause: &io::Error) -> Error {
        Error::Input(format!("cannot {action} {name}: {cause}"))
    }

    pub fn exit_code(&self) -> u8 {
        match self {
            Error::At { error, .. } => error.exit_code(),
            // As if SIGPIPE had ended the process.
            Error::Output(_) if self.is_closed_pipe() => 141,
            Error::Server(_) | Error::Input(_) | Error::Output(_) | Error::Terminal(_) => 1,
            Error::Target(_)
            | Error::Connect(_)
            | Error::NoPassword
            | Error::Transport(_)
            | Error::OutcomeUnknown { .. }
            | Error::StateLost(_) => 2,
            Error::Interrupted | Error::InterruptedLate => EXIT_INTERRUPTED,
        }
    }

    pub fn print(&self) {
        match self {
            _ if self.is_closed_pipe() => {}
            Error::Server(_) | Error::At { .. } => tell(self),
            _ => tell(format_args!("clusterd: {self}")),
        }
    }

    fn is_closed_pipe(&self) -> bool {
        match self {
            Error::At { error, .. } => error.is_closed_pipe(),
            other => matches!(other, Error::Output(e) if e.kind() == io::ErrorKind::BrokenPipe),
        }
    }
}

/// Prints a message to standard error. Messages may quote values, so control characters are escaped.
pub fn tell(message: impl fmt::Display) {
    let text = message.to_string();
    host::print::err(format_args!("{}\n", visible(&text, Visible::Lines)));
}

/// An error or a notice of the server.
#[derive(Debug, Default)]
pub struct Report {
    severity: String,
    code: String,
    message: String,
    /// Characters from the start of the statement, counted from 1.
    position: Option<usize>,
    excerpt: Option<String>,
    remarks: Vec<String>,
}

impl Report {
    pub fn parse(mut fields: ErrorFields<'_>) -> Result<Report> {
        let mut report = Report::default();
        while let Some(field) = fields.next().map_err(Error::transport)? {
            let value = String::from_utf8_lossy(field.value_bytes()).into_owned();
            match field.type_() {
                b'S' => report.severity = value,
                b'C' => report.code = value,
                b'M' => report.message = value,
                b'P' => report.position = value.parse().ok(),
                b'D' => report.remarks.push(format!("DETAIL:  {value}")),
                b'H' => report.remarks.push(format!("HINT:  {value}")),
                b'W' => report.remarks.push(format!("CONTEXT:  {value}")),
                _ => {}
            }
        }
        Ok(report)
    }

    /// Whether the server closes the connection after this error.
    pub fn is_fatal(&self) -> bool {
        matches!(self.severity.as_str(), "FATAL" | "PANIC")
    }

    /// Whether the server has refused the role or its password. Other nodes would, too.
    pub fn refuses_login(&self) -> bool {
        self.code.starts_with("28")
    }

    /// The code is also that of other invalid values.
    pub fn may_be_lost_history(&self) -> bool {
        self.code == "22023"
    }

    pub fn is_cancellation(&self) -> bool {
        self.code == "57014"
    }

    /// Adds the line of `sql` that has the error, with a caret below the position.
    pub fn point_into(&mut self, sql: &str) {
        let Some(chars) = self.position.and_then(|position| position.checked_sub(1)) else {
            return;
        };
        let offset = sql.char_indices().nth(chars);
        let (before, after) = sql.split_at(offset.map_or(sql.len(), |(at, _)| at));
        let number = before.matches('\n').count() + 1;
        let before = before.rsplit('\n').next().unwrap_or_default();
        let after = after.lines().next().unwrap_or_default();
        let before = match before.char_indices().rev().nth(CONTEXT_CHARS) {
            Some((at, _)) => format!("...{}", &before[at..]),
            None => before.to_owned(),
        };
        let after = match after.char_indices().nth(CONTEXT_CHARS) {
            Some((at, _)) => format!("{}...", &after[..at]),
            None => after.to_owned(),
        };
        let shown = |text: &str| visible(&text.replace('\t', " "), Visible::Line).into_owned();
        let start = format!("LINE {number}: {}", shown(&before));
        let indent = " ".repeat(start.width());
        self.excerpt = Some(format!("{start}{}\n{indent}^", shown(&after)));
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:  ", self.severity)?;
        if self.severity == "ERROR" || self.is_fatal() {
            write!(f, "{}: ", self.code)?;
        }
        f.write_str(&self.message)?;
        let mut lines = self.excerpt.iter().chain(&self.remarks);
        lines.try_for_each(|line| write!(f, "\n{line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excerpt(sql: &str, position: usize) -> String {
        let mut report = Report {
            position: Some(position),
            ..Report::default()
        };
        report.point_into(sql);
        report.excerpt.unwrap()
    }

    #[test]
    fn the_caret_stands_below_the_position() {
        assert_eq!(
            excerpt("select\r\n'日本',\tx\r\nfrom t", 15),
            "LINE 2: '日本', x\n                ^"
        );
        assert_eq!(excerpt("select", 7), "LINE 1: select\n              ^");
        let long = excerpt(&"é".repeat(1_000), 500);
        assert_eq!(long.lines().map(str::width).collect::<Vec<_>>(), [87, 49]);
    }
}
