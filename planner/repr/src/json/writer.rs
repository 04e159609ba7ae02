//! Making `jsonb`.

use super::events::Event;
use super::value::{ARRAY, FALSE, JsonValue, JsonbRef, NULL, OBJECT, STRING, TRUE, key_order};
use super::{JSON_DEPTH_MAX, JSONB_BYTES_MAX, too_deep};
use crate::arena::RowArena;
use crate::datum::Datum;
use crate::format::parse_datum;
use crate::row::RowPacker;
use crate::types::SqlType;
use crate::{SqlError, SqlState};

/// Builds a `jsonb` value piece by piece: a scalar, or what is between [`JsonbWriter::begin_array`]
/// or [`JsonbWriter::begin_object`] and its [`JsonbWriter::end`]. In an object, each value comes
/// after its key; of several with one key the last counts.
#[derive(Default)]
pub struct JsonbWriter {
    out: Vec<u8>,
    /// Where the parts of all open containers end, counted from the first part of each.
    ends: Vec<u32>,
    open: Vec<Open>,
    /// Some object has keys that are not in order, or twice.
    disordered: bool,
    number: RowPacker,
}

struct Open {
    /// Where its first part starts.
    start: usize,
    /// Where its ends start in `ends`.
    first_end: usize,
    is_object: bool,
    /// The place of its last key.
    last_key: Option<(usize, usize)>,
}

impl JsonbWriter {
    pub fn new() -> JsonbWriter {
        JsonbWriter::default()
    }

    /// Appends an event from the JSON parser.
    ///
    /// # Errors
    /// 22003 for a number that no numeric can be; 54000, 54001 if the value is too large or nests
    /// too deeply.
    pub fn event(&mut self, event: Event<'_>) -> Result<(), SqlError> {
        match event {
            Event::Null => self.null(),
            Event::Bool(value) => self.bool(value),
            Event::Number(digits) => {
                let arena = RowArena::new();
                let ty = SqlType::Numeric(None);
                self.number(parse_datum(&ty, digits, &Default::default(), &arena)?);
            }
            Event::String(text) => self.string(&text)?,
            Event::ArrayStart => self.begin_array()?,
            Event::ObjectStart => self.begin_object()?,
            Event::Key(key) => self.key(&key)?,
            Event::ArrayEnd | Event::ObjectEnd => self.end()?,
        }
        Ok(())
    }

    pub fn null(&mut self) {
        self.part(&[NULL]);
    }

    pub fn bool(&mut self, value: bool) {
        self.part(&[if value { TRUE } else { FALSE }]);
    }

    /// A numeric.
    ///
    /// # Panics
    /// If it is none, or not finite.
    pub fn number(&mut self, number: Datum<'_>) {
        let is_finite = match number {
            Datum::Numeric(compact) => compact.is_finite(),
            Datum::Decimal(_) => true,
            _ => false,
        };
        assert!(is_finite, "{number:?} is no number of JSON");
        let mut packer = std::mem::take(&mut self.number);
        packer.clear();
        packer.push(number);
        self.part(packer.as_bytes());
        self.number = packer;
    }

    /// # Errors
    /// 54000 if the string is too long.
    pub fn string(&mut self, text: &str) -> Result<(), SqlError> {
        check_length(text)?;
        self.out.push(STRING);
        self.part(text.as_bytes());
        Ok(())
    }

    /// A value that is there already.
    ///
    /// # Errors
    /// 54001 if it would be nested too deeply here.
    pub fn value(&mut self, value: JsonbRef<'_>) -> Result<(), SqlError> {
        if !fits(value, JSON_DEPTH_MAX - self.open.len()) {
            return Err(too_deep());
        }
        self.part(value.as_bytes());
        Ok(())
    }

    /// # Errors
    /// 54001 if it is nested too deeply.
    pub fn begin_array(&mut self) -> Result<(), SqlError> {
        self.begin(false)
    }

    /// # Errors
    /// 54001 if it is nested too deeply.
    pub fn begin_object(&mut self) -> Result<(), SqlError> {
        self.begin(true)
    }

    fn begin(&mut self, is_object: bool) -> Result<(), SqlError> {
        if self.open.len() == JSON_DEPTH_MAX {
            return Err(too_deep());
        }
        // `end` knows the tag.
        self.out.push(0);
        self.open.push(Open {
            start: self.out.len(),
            first_end: self.ends.len(),
            is_object,
            last_key: None,
        });
        Ok(())
    }

    /// The key of the next value.
    ///
    /// # Errors
    /// 54000 if it is too long.
    pub fn key(&mut self, key: &str) -> Result<(), SqlError> {
        check_length(key)?;
        let open = self.open.last_mut().expect("a key is inside of an object");
        let place = (self.out.len(), self.out.len() + key.len());
        if let Some((start, end)) = open.last_key.replace(place) {
            let last = &self.out[start..end];
            let order = last.len().cmp(&key.len()).then(last.cmp(key.as_bytes()));
            self.disordered |= order.is_ge();
        }
        self.part(key.as_bytes());
        Ok(())
    }

    /// Ends the innermost array or object.
    ///
    /// # Errors
    /// 54000 if it is too large.
    pub fn end(&mut self) -> Result<(), SqlError> {
        let open = self.open.pop().expect("an array or object is open");
        let length = self.out.len() - open.start;
        let width = match length {
            0..=0xff => 0,
            0x100..=0xffff => 1,
            0x1_0000..=JSONB_BYTES_MAX => 2,
            _ => {
                let what = if open.is_object { "object" } else { "array" };
                return Err(too_large(format!(
                    "total size of jsonb {what} elements exceeds the maximum of {JSONB_BYTES_MAX} bytes"
                )));
            }
        };
        let ends = self.ends.split_off(open.first_end);
        let (tag, count) = if open.is_object {
            (OBJECT, ends.len() / 2)
        } else {
            (ARRAY, ends.len())
        };
        for number in ends.into_iter().chain([count as u32]) {
            let bytes = number.to_le_bytes();
            self.out.extend_from_slice(&bytes[..1 << width]);
        }
        self.out[open.start - 1] = tag + width;
        self.part(&[]);
        Ok(())
    }

    /// Appends the rest of a part, which ends with it.
    fn part(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
        if let Some(open) = self.open.last() {
            self.ends.push((self.out.len() - open.start) as u32);
        }
    }

    /// The value.
    ///
    /// # Errors
    /// 54000 if it is too large.
    ///
    /// # Panics
    /// If it is not complete.
    pub fn finish(self, arena: &RowArena) -> Result<Datum<'_>, SqlError> {
        assert!(self.open.is_empty() && !self.out.is_empty(), "incomplete");
        let mut bytes = self.out;
        if self.disordered {
            let mut sorted = JsonbWriter::new();
            // SAFETY: these are the bytes of a value, but for the order of its keys, which only a
            // search by key needs.
            sorted.put_sorted(unsafe { JsonbRef::from_bytes_unchecked(&bytes) })?;
            bytes = sorted.out;
        }
        let bytes = arena.push_vec(bytes);
        // SAFETY: this is what a writer has made, with all keys in order.
        Ok(Datum::Jsonb(unsafe {
            JsonbRef::from_bytes_unchecked(bytes)
        }))
    }

    /// Writes a value with the keys of all of its objects in order, each once.
    fn put_sorted(&mut self, value: JsonbRef<'_>) -> Result<(), SqlError> {
        match value.value() {
            JsonValue::Array(array) => {
                self.begin_array()?;
                array.iter().try_for_each(|v| self.put_sorted(v))?;
                self.end()
            }
            JsonValue::Object(object) => {
                let mut members: Vec<(&str, JsonbRef<'_>)> = object.iter().collect();
                members.sort_by(|(l, _), (r, _)| key_order(l, r));
                self.begin_object()?;
                for (i, (key, value)) in members.iter().enumerate() {
                    if members.get(i + 1).is_none_or(|(next, _)| next != key) {
                        self.key(key)?;
                        self.put_sorted(*value)?;
                    }
                }
                self.end()
            }
            JsonValue::Null | JsonValue::Bool(_) | JsonValue::Number(_) | JsonValue::String(_) => {
                self.part(value.as_bytes());
                Ok(())
            }
        }
    }
}

fn check_length(text: &str) -> Result<(), SqlError> {
    if text.len() <= JSONB_BYTES_MAX {
        Ok(())
    } else {
        Err(too_large(
            "string too long to represent as jsonb string".to_owned(),
        ))
    }
}

fn too_large(message: String) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

/// Whether a value nests at most so deeply.
fn fits(value: JsonbRef<'_>, depth: usize) -> bool {
    /// Size of an array around another one: a tag, an end and a count.
    const LEVEL_BYTES: usize = 3;
    if !value.is_container() || value.as_bytes().len() < LEVEL_BYTES * depth {
        return true;
    }
    let Some(inside) = depth.checked_sub(1) else {
        return false;
    };
    match value.value() {
        JsonValue::Array(array) => array.iter().all(|v| fits(v, inside)),
        JsonValue::Object(object) => object.iter().all(|(_, v)| fits(v, inside)),
        JsonValue::Null | JsonValue::Bool(_) | JsonValue::Number(_) | JsonValue::String(_) => true,
    }
}
