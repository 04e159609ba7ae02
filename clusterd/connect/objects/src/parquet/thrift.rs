//! Steps through Thrift's compact protocol without allocating.

use crate::Error;
use crate::error::damaged;

/// The maximum nesting of structures and lists. Parquet needs fewer than ten levels.
const DEPTH_MAX: usize = 64;

pub(super) const I32: u8 = 5;
pub(super) const LIST: u8 = 9;
pub(super) const STRUCT: u8 = 12;

/// The unread rest of a message in Thrift's compact protocol.
pub(super) struct Thrift<'a>(pub &'a [u8]);

impl<'a> Thrift<'a> {
    /// Reads a structure. `field` gets the id and the type of each field, and must read its value.
    pub fn fields(
        &mut self,
        mut field: impl FnMut(&mut Self, i64, u8) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut id = 0i64;
        loop {
            let header = self.take(1)?[0];
            id = match (header >> 4, header & 15) {
                (_, 0) => return Ok(()),
                (0, _) => self.integer()?,
                (step, _) => id.saturating_add(step.into()),
            };
            field(self, id, header & 15)?;
        }
    }

    /// Reads a structure, and returns these fields of it. Zero for one that is missing.
    pub fn integers<const N: usize>(&mut self, ids: [i64; N]) -> Result<[i64; N], Error> {
        let mut found = [0; N];
        self.fields(|thrift, id, kind| {
            match ids.iter().position(|wanted| *wanted == id) {
                Some(at) if kind == I32 => found[at] = thrift.integer()?,
                Some(_) => return Err(damaged("a count has a wrong type")),
                None => thrift.skip(kind, 0)?,
            }
            Ok(())
        })?;
        Ok(found)
    }

    pub fn skip(&mut self, kind: u8, depth: usize) -> Result<(), Error> {
        if depth > DEPTH_MAX {
            return Err(damaged("its metadata is nested too deeply"));
        }
        match kind {
            // The value of a boolean field is its type.
            1 | 2 => Ok(()),
            3 => self.take(1).map(drop),
            4..=6 => self.varint().map(drop),
            7 => self.take(8).map(drop),
            8 => {
                let length = self.varint()?;
                self.take(length as usize).map(drop)
            }
            LIST | 10 => {
                let (count, kind) = self.list()?;
                // In a list, a boolean takes a byte.
                let kind = if matches!(kind, 1 | 2) { 3 } else { kind };
                (0..count).try_for_each(|_| self.skip(kind, depth + 1))
            }
            STRUCT => self.fields(|thrift, _, kind| thrift.skip(kind, depth + 1)),
            _ => Err(damaged("its metadata has an unknown type")),
        }
    }

    /// The length of a list, and the type of its elements.
    pub fn list(&mut self) -> Result<(u64, u8), Error> {
        let header = self.take(1)?[0];
        match header >> 4 {
            15 => Ok((self.varint()?, header & 15)),
            count => Ok((count.into(), header & 15)),
        }
    }

    pub fn integer(&mut self) -> Result<i64, Error> {
        let zigzag = self.varint()?;
        Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
    }

    pub fn varint(&mut self) -> Result<u64, Error> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.take(1)?[0];
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(damaged("a number is too long"))
    }

    pub fn take(&mut self, count: usize) -> Result<&'a [u8], Error> {
        let taken = self.0.split_off(..count);
        taken.ok_or_else(|| damaged("a page or its metadata is cut off"))
    }
}
