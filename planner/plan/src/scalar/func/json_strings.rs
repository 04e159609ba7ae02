//! Replaces the strings in a JSON text.

use repr::SqlError;
use repr::json::{Event, Events, escape_into};

/// The JSON text with other strings as values, and without white space between its tokens.
pub(super) fn map_strings(
    text: &str,
    change: impl Fn(&str) -> Result<String, SqlError>,
) -> Result<String, SqlError> {
    let (mut events, mut out) = (Events::new(text), String::new());
    let quote =
        |text: &str, out: &mut String| escape_into(text, out).expect("strings take all text");
    while let Some(event) = events.next()? {
        if !matches!(event, Event::ArrayEnd | Event::ObjectEnd)
            && !out.is_empty()
            && !out.ends_with(['[', '{', ':'])
        {
            out.push(',');
        }
        match event {
            Event::String(string) => quote(&change(&string)?, &mut out),
            Event::Key(key) => {
                quote(&key, &mut out);
                out.push(':');
            }
            _ => out.push_str(&text[events.start()..events.end()]),
        }
        crate::effort::hold_row(out.len())?;
    }
    Ok(out)
}
