//! Reads the parts of an event. Every method returns `None` if the bytes are too few.

/// The bytes that are left.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub(crate) fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    pub(crate) fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    /// A number of at most 8 bytes, the lowest first.
    pub(crate) fn little(&mut self, count: usize) -> Option<u64> {
        let bytes = self.take(count)?.iter().rev();
        Some(bytes.fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// A number of at most 8 bytes, the highest first.
    pub(crate) fn big(&mut self, count: usize) -> Option<u64> {
        let bytes = self.take(count)?.iter();
        Some(bytes.fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// A number whose first byte says how long it is.
    pub(crate) fn packed(&mut self) -> Option<usize> {
        let number = match self.byte()? {
            0xfc => self.little(2)?,
            0xfd => self.little(3)?,
            0xfe => self.little(8)?,
            small => small.into(),
        };
        number.try_into().ok()
    }

    /// Bytes after their number, which is packed.
    pub(crate) fn counted(&mut self) -> Option<&'a [u8]> {
        let count = self.packed()?;
        self.take(count)
    }

    /// Bytes after their number, which has this many bytes.
    pub(crate) fn prefixed(&mut self, prefix: usize) -> Option<&'a [u8]> {
        let count = self.little(prefix)?;
        self.take(count.try_into().ok()?)
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0.is_empty()
    }
}
