//! The options of `ts_headline`: `MaxWords=10, StartSel="<em class=hit>"`.

use repr::format::parse_datum;
use repr::{FormatCtx, RowArena, SqlError, SqlState, SqlType};

const MARK_BYTES_MAX: usize = i16::MAX as usize;

#[derive(Clone, Debug)]
pub struct HeadlineOptions {
    pub(super) words_min: i64,
    pub(super) words_max: i64,
    pub(super) short_word_bytes: i64,
    /// Zero asks for one excerpt.
    pub(super) fragments_max: i64,
    pub(super) shows_all: bool,
    pub(super) start_mark: String,
    pub(super) end_mark: String,
    pub(super) delimiter: String,
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

impl HeadlineOptions {
    /// # Errors
    /// 42601 if the text is no list of options, 22023 for a wrong name or value.
    pub fn parse(text: &str) -> Result<HeadlineOptions, SqlError> {
        let mut options = HeadlineOptions {
            words_min: 15,
            words_max: 35,
            short_word_bytes: 3,
            fragments_max: 0,
            shows_all: false,
            start_mark: "<b>".to_owned(),
            end_mark: "</b>".to_owned(),
            delimiter: " ... ".to_owned(),
        };
        let pairs = pairs(text).ok_or_else(|| {
            SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("invalid parameter list format: \"{text}\""),
            )
        })?;
        for (name, value) in pairs {
            options.set(&name, value)?;
        }
        options.check()?;
        Ok(options)
    }

    fn set(&mut self, name: &str, value: String) -> Result<(), SqlError> {
        let arena = RowArena::new();
        let number = || {
            parse_datum(&SqlType::Int32, &value, &FormatCtx::default(), &arena)
                .map(|n| n.unwrap_int32().into())
        };
        match &*name.to_ascii_lowercase() {
            "minwords" => self.words_min = number()?,
            "maxwords" => self.words_max = number()?,
            "shortword" => self.short_word_bytes = number()?,
            "maxfragments" => self.fragments_max = number()?,
            "highlightall" => {
                self.shows_all = matches!(
                    &*value.to_ascii_lowercase(),
                    "1" | "on" | "true" | "t" | "y" | "yes"
                );
            }
            "startsel" => self.start_mark = value,
            "stopsel" => self.end_mark = value,
            "fragmentdelimiter" => self.delimiter = value,
            _ => {
                return Err(invalid(format!(
                    "unrecognized headline parameter: \"{name}\""
                )));
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), SqlError> {
        let problems = [
            (
                self.words_min >= self.words_max,
                "MinWords should be less than MaxWords",
            ),
            (self.words_min <= 0, "MinWords should be positive"),
            (self.short_word_bytes < 0, "ShortWord should be >= 0"),
            (self.fragments_max < 0, "MaxFragments should be >= 0"),
        ];
        if let Some((_, message)) = problems
            .into_iter()
            .find(|(applies, _)| *applies && !self.shows_all)
        {
            return Err(invalid(message));
        }
        let marks = [
            ("StartSel", &self.start_mark),
            ("StopSel", &self.end_mark),
            ("FragmentDelimiter", &self.delimiter),
        ];
        match marks
            .into_iter()
            .find(|(_, mark)| mark.len() > MARK_BYTES_MAX)
        {
            Some((name, _)) => Err(invalid(format!("value for \"{name}\" is too long"))),
            None => Ok(()),
        }
    }
}

fn is_space(c: char) -> bool {
    c.is_ascii() && c.is_whitespace()
}

fn is_separator(c: char) -> bool {
    c == ',' || is_space(c)
}

/// Names and values. Commas or white space separate the pairs.
fn pairs(mut rest: &str) -> Option<Vec<(String, String)>> {
    let mut pairs = vec![];
    loop {
        rest = rest.trim_start_matches(is_separator);
        if rest.is_empty() {
            return Some(pairs);
        }
        let name = take_word(&mut rest, &['"'], |c| c == '=' || is_space(c))?;
        rest = rest
            .trim_start_matches(is_space)
            .strip_prefix('=')?
            .trim_start_matches(is_space);
        rest = rest
            .strip_prefix('E')
            .filter(|quoted| quoted.starts_with('\''))
            .unwrap_or(rest);
        pairs.push((name, take_word(&mut rest, &['"', '\''], is_separator)?));
    }
}

/// Takes a word in one of the quotes, or a bare one that ends before a later character that passes `ends`.
fn take_word(rest: &mut &str, quotes: &[char], ends: impl Fn(char) -> bool) -> Option<String> {
    let mut chars = rest.chars();
    let first = chars.next()?;
    if !quotes.contains(&first) {
        let end = chars
            .as_str()
            .find(ends)
            .map_or(rest.len(), |at| at + first.len_utf8());
        let word;
        (word, *rest) = rest.split_at(end);
        return Some(word.to_owned());
    }
    let mut word = String::new();
    loop {
        let c = chars.next()?;
        if (c == first || c == '\\' && first == '\'') && chars.as_str().starts_with(c) {
            chars.next();
        } else if c == first {
            *rest = chars.as_str();
            return Some(word);
        }
        word.push(c);
    }
}
