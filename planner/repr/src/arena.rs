//! Short-lived storage for the bytes that datums borrow while an expression is evaluated.

use std::cell::RefCell;

use crate::datum::Datum;
use crate::row::RowPacker;

/// How large the first chunk is. Enough for the temporaries of most expressions.
const CHUNK_BYTES_MIN: usize = 1024;
/// Chunks double up to this size.
const CHUNK_BYTES_MAX: usize = 1024 * 1024;

/// A bump allocator of bytes. Pushed data lives as long as the borrow of the arena; `clear` frees
/// it and keeps the memory for the next use.
#[derive(Default)]
pub struct RowArena {
    /// Invariant: a chunk's buffer never grows in place beyond its capacity, so addresses inside it
    /// stay valid until `clear` (which takes `&mut self`).
    chunks: RefCell<Vec<Vec<u8>>>,
}

impl RowArena {
    /// An empty arena. Allocates nothing until something is pushed.
    #[inline]
    pub fn new() -> RowArena {
        RowArena::default()
    }

    /// Copies bytes into the arena.
    #[allow(clippy::mut_from_ref)]
    pub fn push_bytes(&self, bytes: &[u8]) -> &[u8] {
        let mut chunks = self.chunks.borrow_mut();
        let fits = chunks
            .last()
            .is_some_and(|chunk| chunk.capacity() - chunk.len() >= bytes.len());
        if !fits {
            let grown = chunks.last().map_or(CHUNK_BYTES_MIN, |c| c.capacity() * 2);
            let size = grown
                .clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX)
                .max(bytes.len());
            chunks.push(Vec::with_capacity(size));
        }
        let chunk = chunks.last_mut().expect("a chunk was just ensured");
        let start = chunk.len();
        crate::short_bytes::append(chunk, bytes);
        let copied: *const [u8] = &chunk[start..];
        // SAFETY: the chunk had the capacity, so `append` did not move its buffer, and
        // no later push moves it either. Written bytes are never written again before `clear`,
        // which needs `&mut self` and hence the end of the returned borrow. Moving the `Vec` inside
        // the outer vector does not move its heap buffer.
        unsafe { &*copied }
    }

    /// Copies a string into the arena.
    pub fn push_str(&self, text: &str) -> &str {
        let bytes = self.push_bytes(text.as_bytes());
        // SAFETY: these are the bytes of a `str`.
        unsafe { std::str::from_utf8_unchecked(bytes) }
    }

    /// Moves a string into the arena. A long one is not copied.
    pub fn push_string(&self, text: String) -> &str {
        if text.len() < CHUNK_BYTES_MAX {
            return self.push_str(&text);
        }
        let bytes = self.keep(text.into_bytes());
        // SAFETY: these are the bytes of a `String`.
        unsafe { std::str::from_utf8_unchecked(bytes) }
    }

    /// Moves bytes into the arena. Many are not copied.
    pub fn push_vec(&self, bytes: Vec<u8>) -> &[u8] {
        if bytes.len() < CHUNK_BYTES_MAX {
            self.push_bytes(&bytes)
        } else {
            self.keep(bytes)
        }
    }

    /// Makes a buffer one of the chunks, before the one that is being filled.
    fn keep(&self, buffer: Vec<u8>) -> &[u8] {
        let kept: *const [u8] = buffer.as_slice();
        let mut chunks = self.chunks.borrow_mut();
        let before_last = chunks.len().saturating_sub(1);
        chunks.insert(before_last, buffer);
        // SAFETY: moving the `Vec` does not move its heap buffer, which has no room left that later
        // pushes would look for: only the last chunk is filled. If this one is the last, what is
        // appended fits its capacity, so that the buffer stays where it is. It lives until `clear`,
        // as in `push_bytes`.
        unsafe { &*kept }
    }

    /// How much memory it has.
    pub fn bytes(&self) -> usize {
        self.chunks.borrow().iter().map(Vec::capacity).sum()
    }

    /// Builds one datum (an array, a record, a long string) with a packer and keeps its bytes here.
    ///
    /// # Panics
    /// If `build` does not push exactly one datum.
    pub fn make_datum(&self, build: impl FnOnce(&mut RowPacker)) -> Datum<'_> {
        let mut packer = RowPacker::new();
        build(&mut packer);
        let bytes = self.push_bytes(packer.as_bytes());
        // SAFETY: a packer only holds packed datums.
        let mut datums = unsafe { crate::row::RowRef::from_bytes_unchecked(bytes) }.iter();
        let datum = datums.next().expect("make_datum needs one datum");
        assert!(datums.next().is_none(), "make_datum needs one datum");
        datum
    }

    /// Copies a datum, with all that it borrows, into the arena.
    pub fn copy_datum(&self, datum: Datum<'_>) -> Datum<'_> {
        match datum {
            Datum::String(s) => Datum::String(self.push_str(s)),
            Datum::Bytes(b) => Datum::Bytes(self.push_bytes(b)),
            Datum::Enum(v) => Datum::Enum(v.copied(self)),
            Datum::Array(_)
            | Datum::Record(_)
            | Datum::Decimal(_)
            | Datum::Jsonb(_)
            | Datum::TsVector(_)
            | Datum::TsQuery(_)
            | Datum::Range(_)
            | Datum::Multirange(_) => self.make_datum(|packer| packer.push(datum)),
            Datum::Null => Datum::Null,
            Datum::Bool(v) => Datum::Bool(v),
            Datum::Int16(v) => Datum::Int16(v),
            Datum::Int32(v) => Datum::Int32(v),
            Datum::Int64(v) => Datum::Int64(v),
            Datum::Float32(v) => Datum::Float32(v),
            Datum::Float64(v) => Datum::Float64(v),
            Datum::Numeric(v) => Datum::Numeric(v),
            Datum::Date(v) => Datum::Date(v),
            Datum::Time(v) => Datum::Time(v),
            Datum::Timestamp(v) => Datum::Timestamp(v),
            Datum::TimestampTz(v) => Datum::TimestampTz(v),
            Datum::Interval(v) => Datum::Interval(v),
            Datum::Uuid(v) => Datum::Uuid(v),
            Datum::Inet(v) => Datum::Inet(v),
            Datum::TimeTz(v) => Datum::TimeTz(v),
            Datum::Citext(s) => Datum::Citext(self.push_str(s)),
            Datum::Oid(v) => Datum::Oid(v),
            Datum::MzTimestamp(v) => Datum::MzTimestamp(v),
        }
    }

    /// Frees everything pushed so far and keeps the last chunk for reuse, unless it was made for
    /// one large value.
    #[inline(always)]
    pub fn clear(&mut self) {
        match &mut self.chunks.get_mut()[..] {
            [] => {}
            [only] if only.capacity() <= CHUNK_BYTES_MAX => only.clear(),
            _ => self.free_chunks(),
        }
    }

    #[cold]
    fn free_chunks(&mut self) {
        let chunks = self.chunks.get_mut();
        if let Some(mut last) = chunks.pop() {
            last.clear();
            chunks.clear();
            if last.capacity() <= CHUNK_BYTES_MAX {
                chunks.push(last);
            }
        }
    }
}
