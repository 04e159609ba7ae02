//! Cuts lines of input into statements and backslash commands.
//!
//! A statement ends at a semicolon outside of quotes, comments, parentheses and `BEGIN ATOMIC .. END`.
//! A backslash outside of quotes and comments begins a command, which ends with its line. The tokens are
//! those of the server's own scanner. A scan resumes where the last one has ended, or else at the start of
//! the open quote or comment. It runs only after a line that can end an item, so that long input is not
//! read again for each line.

use syntax::scan::{Kind, Token, Tokens};

#[derive(Debug, PartialEq, Eq)]
pub enum Item {
    Sql(String),
    /// A backslash command, without the backslash.
    Command(String),
}

#[derive(Default)]
pub struct Splitter {
    /// Whole lines.
    text: String,
    /// The bytes of `text` that have been returned.
    consumed: usize,
    /// The line breaks in all text that has been returned.
    lines_consumed: usize,
    /// The offset of the unfinished statement's first token.
    start: Option<usize>,
    /// The offset at which the next scan begins, and the nesting there.
    resume: usize,
    nesting: Nesting,
    /// The text after `resume` may end an item.
    is_worth_scanning: bool,
    /// The text that closes the open quote or comment, if no later line has had it.
    awaited: Option<String>,
}

#[derive(Clone, Copy, Default)]
struct Nesting {
    parentheses: usize,
    /// `BEGIN ATOMIC`, and each CASE in it.
    blocks: usize,
    follows_begin: bool,
}

impl Nesting {
    fn enter(&mut self, token: &Token<'_>) {
        match token.text {
            "(" => self.parentheses += 1,
            ")" => self.parentheses = self.parentheses.saturating_sub(1),
            _ if self.follows_begin && token.is("atomic") => self.blocks += 1,
            _ if self.blocks > 0 && token.is("case") => self.blocks += 1,
            _ if token.is("end") => self.blocks = self.blocks.saturating_sub(1),
            _ => {}
        }
        self.follows_begin = token.is("begin");
    }
}

impl Splitter {
    pub fn push_line(&mut self, line: &str) {
        let consumed = std::mem::take(&mut self.consumed);
        self.text.drain(..consumed);
        self.resume -= consumed;
        self.start = self.start.map(|start| start - consumed);
        self.awaited
            .take_if(|closer| line.contains(closer.as_str()));
        self.is_worth_scanning |= self.awaited.is_none() && line.contains([';', '\\']);
        self.text.push_str(line);
        if !line.ends_with('\n') {
            self.text.push('\n');
        }
    }

    /// The next complete item, and how many of the pushed lines precede it.
    pub fn next_item(&mut self) -> Option<(Item, usize)> {
        if !self.is_worth_scanning {
            return None;
        }
        let (base, mut nesting) = (self.resume, self.nesting);
        let mut ends_with_string = false;
        for token in Tokens::new(&self.text[base..]) {
            let at = base + token.start;
            if token.text == "\\" {
                return Some(self.take_command(at, nesting));
            }
            if token.text == ";" && nesting.parentheses == 0 && nesting.blocks == 0 {
                if self.start.is_some() {
                    return self.take_statement(at + 1);
                }
                continue;
            }
            self.start.get_or_insert(at);
            // A plain string may continue an escape string of the line before, so it is no place to resume.
            if token.kind != Kind::String {
                (self.resume, self.nesting) = (at, nesting);
            }
            ends_with_string = token.text.ends_with('\'');
            nesting.enter(&token);
        }
        (self.is_worth_scanning, self.awaited) = (false, self.closer());
        match (&self.awaited, self.start) {
            (None, None) => drop(self.consume(self.text.len())),
            (None, Some(_)) if !ends_with_string => {
                (self.resume, self.nesting) = (self.text.len(), nesting)
            }
            _ => {}
        }
        None
    }

    /// The statement that lacks its semicolon at the end of the input.
    pub fn finish(&mut self) -> Option<(Item, usize)> {
        self.is_worth_scanning = true;
        self.next_item().or_else(|| {
            // The server reports a comment without an end.
            if self.awaited.is_some() {
                self.start.get_or_insert(self.consumed);
            }
            self.take_statement(self.text.len())
        })
    }

    /// The bytes of the unfinished statement, with the comments before it.
    pub fn pending_bytes(&self) -> usize {
        self.text.len() - self.consumed
    }

    /// For the prompt: `=` between statements, `-` within one, or the quote or comment that is open.
    pub fn state(&self) -> char {
        let rest = Tokens::new(&self.text[self.consumed..]).any(|token| token.text != ";");
        let open = self.closer().and_then(|closer| closer.chars().next());
        open.unwrap_or(if rest { '-' } else { '=' })
    }

    /// The text that would close the open quote or comment.
    fn closer(&self) -> Option<String> {
        let probe = format!("{};", &self.text[self.resume..]);
        let Some(last) = Tokens::new(&probe)
            .last()
            .filter(|last| last.end() == probe.len())
        else {
            return Some("*/".to_owned());
        };
        let closer = match last.text.strip_prefix('$') {
            Some(tag) => &last.text[..tag.find('$')? + 2],
            None => last.text.matches(['\'', '"']).next()?,
        };
        Some(closer.to_owned())
    }

    fn take_statement(&mut self, end: usize) -> Option<(Item, usize)> {
        let start = self.start.take()?;
        let item = Item::Sql(self.text[start..end].trim_end().to_owned());
        let line = self.consume(start);
        self.consume(end);
        Some((item, line))
    }

    /// An unfinished statement before the command stays, as in psql.
    fn take_command(&mut self, at: usize, nesting: Nesting) -> (Item, usize) {
        let end = at + self.text[at..].find('\n').expect("lines are whole");
        let item = Item::Command(self.text[at + 1..end].trim_end().to_owned());
        if self.start.is_none() {
            return (item, self.consume(end));
        }
        self.text.drain(at..end);
        (self.resume, self.nesting) = (at, nesting);
        (item, self.lines_before(at))
    }

    fn consume(&mut self, end: usize) -> usize {
        self.lines_consumed = self.lines_before(end);
        (self.consumed, self.resume, self.nesting) = (end, end, Nesting::default());
        self.lines_consumed
    }

    fn lines_before(&self, at: usize) -> usize {
        self.lines_consumed + self.text[self.consumed..at].matches('\n').count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str) -> Vec<String> {
        let (mut splitter, mut items) = (Splitter::default(), vec![]);
        for line in text.split_inclusive('\n') {
            splitter.push_line(line);
            items.extend(std::iter::from_fn(|| splitter.next_item()));
        }
        items.extend(splitter.finish());
        let show = |(item, line)| match item {
            Item::Sql(sql) => format!("{line} {sql}"),
            Item::Command(command) => format!("{line} \\{command}"),
        };
        items.into_iter().map(show).collect()
    }

    #[test]
    fn a_semicolon_ends_a_statement_only_at_the_top() {
        for sql in [
            "select ';\n;', \"a;\n\"\";\";",
            "select E'\\';\n\\\\', '\\';",
            "select E'a;'\n';'\n'\\';';",
            "do $a$ ;\n $$ ; \\x\n$a$;",
            "select a$b$c, $1 /* ; /* \n; */ ; */ -- ;\r\n;",
            "create rule r as (a;\nb);",
            "create function f() begin\natomic select case when a then 1 end;\nselect 2; end;",
            "begin;",
        ] {
            let lines = sql.matches('\n').count();
            let expected = [format!("0 {sql}"), format!("{lines} end")];
            assert_eq!(split(&format!("{sql}end")), expected);
        }
    }

    #[test]
    fn commands_end_with_their_line() {
        assert_eq!(
            split("-- a;\r\n;; \\x on\r\nselect 1; select \\timing\n2;\n\\d a;b\n-- end"),
            [
                "1 \\x on",
                "2 select 1;",
                "2 \\timing",
                "2 select \n2;",
                "4 \\d a;b"
            ]
        );
    }

    #[test]
    fn long_comments_and_quotes_are_not_scanned_for_each_line() {
        for opening in ["", "select", "select $a$", "/*"] {
            let (mut splitter, mut scanned) = (Splitter::default(), 0);
            splitter.push_line(opening);
            for _ in 0..1_000 {
                splitter.push_line("-- insert into t values ('$');");
                if splitter.is_worth_scanning {
                    scanned += splitter.text.len() - splitter.resume;
                }
                assert_eq!(splitter.next_item(), None);
            }
            assert!(scanned < 40_000, "{opening}: {scanned}");
        }
    }

    #[test]
    fn open_quotes_and_comments_show_and_reach_the_server() {
        for (text, state) in [
            ("select 1; -- '", '='),
            ("select (;", '-'),
            ("select e'a;", '\''),
            ("select \"a", '"'),
            ("do $a$ ';", '$'),
            ("/* a;", '*'),
            ("select /* a", '*'),
        ] {
            let mut splitter = Splitter::default();
            splitter.push_line(text);
            while splitter.next_item().is_some() {}
            assert_eq!(splitter.state(), state, "{text}");
            assert_eq!(splitter.finish().is_some(), state != '=', "{text}");
        }
    }
}
