//! Many rows in one allocation.

use super::{Row, RowRef};

/// Rows one after another, found by their position.
#[derive(Clone, Debug, Default)]
pub struct RowList {
    bytes: Vec<u8>,
    /// Where each row ends in `bytes`.
    ends: Vec<usize>,
}

impl RowList {
    pub fn new() -> RowList {
        RowList::default()
    }

    #[inline]
    pub fn push(&mut self, row: RowRef<'_>) {
        self.bytes.extend_from_slice(row.as_bytes());
        self.ends.push(self.bytes.len());
    }

    /// Row `index`.
    ///
    /// # Panics
    /// If there are not that many.
    #[inline]
    pub fn get(&self, index: usize) -> RowRef<'_> {
        let start = match index {
            0 => 0,
            _ => self.ends[index - 1],
        };
        // SAFETY: `push` copied these bytes from one row.
        unsafe { RowRef::from_bytes_unchecked(&self.bytes[start..self.ends[index]]) }
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = RowRef<'_>> {
        (0..self.len()).map(|index| self.get(index))
    }

    /// The rows of `other` behind these.
    pub fn append(&mut self, other: &RowList) {
        let offset = self.bytes.len();
        self.bytes.extend_from_slice(&other.bytes);
        self.ends.extend(other.ends.iter().map(|end| offset + end));
    }

    /// The size of the rows, without spare capacity.
    pub fn heap_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.ends)
    }
}

impl<'a> Extend<&'a Row> for RowList {
    fn extend<I: IntoIterator<Item = &'a Row>>(&mut self, rows: I) {
        rows.into_iter().for_each(|row| self.push(row.as_ref()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Datum;

    #[test]
    fn rows_come_back_as_pushed() {
        let rows: Vec<Row> = (0..100)
            .map(|i| {
                Row::pack_slice(&[Datum::Int64(i * 7919), Datum::String("x")][..(i % 3) as usize])
            })
            .collect();
        let (mut all, mut rest) = (RowList::new(), RowList::new());
        all.extend(&rows[..40]);
        rest.extend(&rows[40..]);
        all.append(&rest);
        assert_eq!(all.len(), rows.len());
        assert!(all.iter().eq(rows.iter().map(Row::as_ref)));
    }
}
