//! The members or elements of a `json` value, each with its text.

use crate::SqlError;
use std::borrow::Cow;

use super::events::{Event, Events};

/// The type of a JSON value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartKind {
    Null,
    Bool,
    Number,
    String,
    Array,
    Object,
}

impl PartKind {
    /// The type of a `json` value, by its first character.
    pub fn of(text: &str) -> PartKind {
        match text.trim_start().as_bytes().first() {
            Some(b'{') => PartKind::Object,
            Some(b'[') => PartKind::Array,
            Some(b'"') => PartKind::String,
            Some(b't' | b'f') => PartKind::Bool,
            Some(b'-' | b'0'..=b'9') => PartKind::Number,
            Some(_) | None => PartKind::Null,
        }
    }
}

/// A value inside of another one.
#[derive(Clone, Debug)]
pub struct Part<'a> {
    /// The key, if the part is an object's member.
    pub key: Cow<'a, str>,
    pub kind: PartKind,
    /// As it is written.
    pub text: &'a str,
    /// The unescaped content, if the part is a string.
    string: Cow<'a, str>,
}

impl<'a> Part<'a> {
    /// The value as a text without quotes; none for `null`.
    pub fn into_text(self) -> Option<Cow<'a, str>> {
        match self.kind {
            PartKind::Null => None,
            PartKind::String => Some(self.string),
            PartKind::Bool | PartKind::Number | PartKind::Array | PartKind::Object => {
                Some(Cow::Borrowed(self.text))
            }
        }
    }
}

/// Reads the parts of a JSON text in their order. Members of one name are all there.
pub struct Parts<'a> {
    events: Events<'a>,
    whole: Part<'a>,
}

impl<'a> Parts<'a> {
    /// # Errors
    /// If the text is no JSON.
    pub fn of(text: &'a str) -> Result<Parts<'a>, SqlError> {
        Parts::with(Events::new(text))
    }

    /// Reads parts without keys and without the meaning of strings.
    ///
    /// # Errors
    /// If the text is no JSON.
    pub fn plain(text: &'a str) -> Result<Parts<'a>, SqlError> {
        Parts::with(Events::plain(text))
    }

    fn with(mut events: Events<'a>) -> Result<Parts<'a>, SqlError> {
        let text = events.text();
        let first = events.next()?;
        let (kind, string) = kind_of(first);
        let end = match kind {
            PartKind::Array | PartKind::Object => text.len(),
            PartKind::Null | PartKind::Bool | PartKind::Number | PartKind::String => events.end(),
        };
        let whole = Part {
            key: Cow::Borrowed(""),
            kind,
            text: text[events.start()..end].trim_end_matches([' ', '\t', '\n', '\r']),
            string,
        };
        Ok(Parts { events, whole })
    }

    /// The type of the whole value.
    pub fn kind(&self) -> PartKind {
        self.whole.kind
    }

    /// The value itself.
    pub fn into_whole(self) -> Part<'a> {
        self.whole
    }

    /// The next part; none at the end, and of a scalar.
    ///
    /// # Errors
    /// If a string has an escape that means no character.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<Part<'a>>, SqlError> {
        let mut key = Cow::Borrowed("");
        let mut event = self.events.next()?;
        if let Some(Event::Key(name)) = event {
            key = name;
            event = self.events.next()?;
        }
        if matches!(event, None | Some(Event::ArrayEnd | Event::ObjectEnd)) {
            return Ok(None);
        }
        let start = self.events.start();
        let (kind, string) = kind_of(event);
        let end = match kind {
            PartKind::Array | PartKind::Object => self.events.skip_open()?,
            PartKind::Null | PartKind::Bool | PartKind::Number | PartKind::String => {
                self.events.end()
            }
        };
        Ok(Some(Part {
            key,
            kind,
            text: &self.events.text()[start..end],
            string,
        }))
    }
}

fn kind_of(event: Option<Event<'_>>) -> (PartKind, Cow<'_, str>) {
    let kind = match event {
        Some(Event::String(string)) => return (PartKind::String, string),
        Some(Event::Bool(_)) => PartKind::Bool,
        Some(Event::Number(_)) => PartKind::Number,
        Some(Event::ArrayStart) => PartKind::Array,
        Some(Event::ObjectStart) => PartKind::Object,
        // Of these events, only `Null` begins a value.
        Some(Event::Null | Event::ArrayEnd | Event::ObjectEnd | Event::Key(_)) | None => {
            PartKind::Null
        }
    };
    (kind, Cow::Borrowed(""))
}
