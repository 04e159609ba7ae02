//! Lines from a terminal, with editing, completion and a history.

use crate::completion::Completion;
use crate::error::{Error, Result, tell};
use crate::input::Lines;
use crate::password;
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{Behavior, CompletionType, Config};
use std::collections::VecDeque;
use std::path::PathBuf;

const HISTORY_ENTRIES_MAX: usize = 1_000;
/// Larger statements are pasted data, which nobody recalls.
const HISTORY_ENTRY_BYTES_MAX: usize = 64 << 10;

pub struct Editor {
    editor: rustyline::Editor<Completion, FileHistory>,
    history_file: Option<PathBuf>,
    /// The further lines of pasted or recalled text.
    pending: VecDeque<String>,
}

impl Editor {
    pub fn new() -> Result<Editor> {
        let config = Config::builder()
            .behavior(Behavior::PreferTerm)
            .completion_type(CompletionType::List)
            .max_history_size(HISTORY_ENTRIES_MAX)
            .map_err(failed)?;
        let mut editor = rustyline::Editor::with_config(config.build()).map_err(failed)?;
        let history_file = match std::env::var_os("CLUSTERD_HISTORY") {
            Some(path) => Some(PathBuf::from(path)).filter(|path| !path.as_os_str().is_empty()),
            None => std::env::home_dir().map(|home| home.join(".clusterd_history")),
        };
        if let Some(path) = history_file.as_ref().filter(|path| path.exists())
            && let Err(error) = editor.load_history(path)
        {
            tell(format_args!("Cannot read {}: {error}", path.display()));
        }
        Ok(Editor {
            editor,
            history_file,
            pending: VecDeque::new(),
        })
    }

    pub fn set_completion(&mut self, completion: Completion) {
        self.editor.set_helper(Some(completion));
    }

    /// Discards the rest of pasted text, and returns whether there was any.
    pub fn discard_pending(&mut self) -> bool {
        self.pending.drain(..).any(|line| !line.trim().is_empty())
    }

    /// Adds a whole statement or command to the history, unless it may contain a password.
    pub fn remember(&mut self, entry: &str) {
        if entry.len() > HISTORY_ENTRY_BYTES_MAX || password::may_be_in(entry) {
            return;
        }
        if let (Ok(true), Some(path)) = (self.editor.add_history_entry(entry), &self.history_file)
            && let Err(error) = self.editor.append_history(path)
        {
            tell(format_args!("Cannot write {}: {error}", path.display()));
            self.history_file = None;
        }
    }
}

impl Lines for Editor {
    fn read_line(&mut self, prompt: &str, line: &mut Vec<u8>) -> Result<()> {
        if self.pending.is_empty() {
            // Completion waits for the node on this thread.
            match tokio::task::block_in_place(|| self.editor.readline(prompt)) {
                Ok(text) if text.is_empty() => self.pending.push_back(text),
                Ok(text) => self.pending.extend(text.lines().map(str::to_owned)),
                Err(ReadlineError::Eof) => return Ok(()),
                Err(ReadlineError::Interrupted) => return Err(Error::Interrupted),
                Err(error) => return Err(failed(error)),
            }
        }
        line.extend(self.pending.pop_front().unwrap_or_default().bytes());
        line.push(b'\n');
        Ok(())
    }
}

fn failed(error: ReadlineError) -> Error {
    Error::Terminal(std::io::Error::other(error))
}
