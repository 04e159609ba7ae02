//! Text search in the strings of a `json` or `jsonb` value.

use super::{FuncDef, configuration, fallible};
use crate::scalar::func::EvalResult;
use crate::scalar::func::json_strings::map_strings;
use repr::json::{Event, Events, JsonValue, parse_jsonb};
use repr::{Datum, JsonbRef, RowArena, SqlError, SqlState};
use std::borrow::Cow;
use text_search::Document;

pub(super) static TABLE: &[FuncDef] = &[
    fallible("json_to_tsvector", |_, _, a, arena| to_vector(a, arena)),
    fallible("json_ts_headline", |_, _, a, arena| {
        let marked = map_strings(&text_of(a[1]), super::rank::excerpts(a)?)?;
        match a[1] {
            Datum::Jsonb(_) => parse_jsonb(&marked, arena),
            _ => Ok(Datum::String(arena.push_string(marked))),
        }
    }),
];

fn text_of(json: Datum<'_>) -> Cow<'_, str> {
    match json {
        Datum::Jsonb(value) => value.to_string().into(),
        text => text.unwrap_str().into(),
    }
}

/// The parts of a value whose words go into its vector.
#[derive(Default)]
struct Chosen {
    keys: bool,
    strings: bool,
    numbers: bool,
    booleans: bool,
}

impl Chosen {
    fn parse(flags: JsonbRef<'_>) -> Result<Chosen, SqlError> {
        let invalid = |message: String| {
            let hint =
                "Possible values are: \"string\", \"numeric\", \"boolean\", \"key\", and \"all\".";
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_hint(hint)
        };
        let flags = match flags.value() {
            JsonValue::Array(flags) => Vec::from_iter(flags.iter()),
            _ => vec![flags],
        };
        let mut chosen = Chosen::default();
        for flag in flags {
            let JsonValue::String(flag) = flag.value() else {
                return Err(invalid("flag array element is not a string".to_owned()));
            };
            match &*flag.to_ascii_lowercase() {
                "all" => {
                    chosen = Chosen {
                        keys: true,
                        strings: true,
                        numbers: true,
                        booleans: true,
                    }
                }
                "key" => chosen.keys = true,
                "string" => chosen.strings = true,
                "numeric" => chosen.numbers = true,
                "boolean" => chosen.booleans = true,
                _ => return Err(invalid(format!("wrong flag in flag array: \"{flag}\""))),
            }
        }
        Ok(chosen)
    }
}

/// `configuration, value [, flags]`
fn to_vector<'a>(a: &[Datum<'_>], arena: &'a RowArena) -> EvalResult<'a> {
    let chosen = match a.get(2) {
        Some(flags) => Chosen::parse(flags.unwrap_jsonb())?,
        None => Chosen {
            strings: true,
            ..Chosen::default()
        },
    };
    let (text, unescaped) = (text_of(a[1]), RowArena::new());
    let (mut events, mut document) = (Events::new(&text), Document::new(configuration(a[0])?));
    let keep = |part| match part {
        Cow::Borrowed(part) => part,
        Cow::Owned(part) => unescaped.push_string(part),
    };
    while let Some(event) = events.next()? {
        let part = match event {
            Event::Key(key) if chosen.keys => keep(key),
            Event::String(string) if chosen.strings => keep(string),
            Event::Number(number) if chosen.numbers => number,
            Event::Bool(true) if chosen.booleans => "true",
            Event::Bool(false) if chosen.booleans => "false",
            _ => continue,
        };
        if document.push(part)? {
            document.push_gap();
        }
    }
    Ok(document.finish()?.into_datum(arena))
}
