//! Operations on byte strings that are mostly a few bytes long, such as packed columns. For those,
//! the standard library's functions spend most of their time on calls and on alignment.

use std::mem::MaybeUninit;

/// A buffer starts with room for a short row. A vector would be reallocated three times to get there.
const CAPACITY_BYTES_MIN: usize = 64;

/// As `Vec::extend_from_slice`, without a call of `memcpy` for up to 32 bytes.
#[inline(always)]
pub fn append(out: &mut Vec<u8>, bytes: &[u8]) {
    let (start, length) = (out.len(), bytes.len());
    let room = room(out, length);
    match length {
        33.. => _ = room.write_copy_of_slice(bytes),
        17.. => copy_ends::<16>(bytes, room),
        8.. => copy_ends::<8>(bytes, room),
        4.. => copy_ends::<4>(bytes, room),
        2.. => copy_ends::<2>(bytes, room),
        1 => copy_ends::<1>(bytes, room),
        0 => {}
    }
    // SAFETY: each case writes all of `room`, which follows the old content.
    unsafe { out.set_len(start + length) };
}

/// Appends a tag and the first `length` bytes of the body. Writing all of it is faster than a copy of
/// variable length.
#[inline(always)]
pub fn append_tagged<const N: usize>(out: &mut Vec<u8>, tag: u8, body: [u8; N], length: usize) {
    let (start, room) = (out.len(), room(out, 1 + N));
    room[0].write(tag);
    room[1..].write_copy_of_slice(&body);
    // SAFETY: all of `room` is written, which follows the old content.
    unsafe { out.set_len(start + 1 + length.min(N)) };
}

/// The next `length` bytes behind the content.
#[inline(always)]
fn room(out: &mut Vec<u8>, length: usize) -> &mut [MaybeUninit<u8>] {
    if out.capacity() - out.len() < length {
        grow(out, length);
    }
    &mut out.spare_capacity_mut()[..length]
}

#[cold]
#[inline(never)]
fn grow(out: &mut Vec<u8>, length: usize) {
    out.reserve(length.max(CAPACITY_BYTES_MIN));
}

/// As `==`, without a call of `memcmp` for up to 32 bytes.
#[inline(always)]
pub fn are_equal(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len()
        && match a.len() {
            33.. => a == b,
            17.. => have_equal_ends::<16>(a, b),
            8.. => have_equal_ends::<8>(a, b),
            4.. => have_equal_ends::<4>(a, b),
            2.. => have_equal_ends::<2>(a, b),
            _ => a.first() == b.first(),
        }
}

#[inline(always)]
fn have_equal_ends<const N: usize>(a: &[u8], b: &[u8]) -> bool {
    a.first_chunk::<N>() == b.first_chunk() && a.last_chunk::<N>() == b.last_chunk()
}

/// Copies the first and the last `N` bytes, which may overlap.
#[inline(always)]
fn copy_ends<const N: usize>(from: &[u8], to: &mut [MaybeUninit<u8>]) {
    let last = from.len() - N;
    to[..N].write_copy_of_slice(&from[..N]);
    to[last..last + N].write_copy_of_slice(&from[last..last + N]);
}

/// As `str::from_utf8`, but faster for ASCII.
#[inline]
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    if bytes.is_ascii() {
        // SAFETY: ASCII is UTF-8.
        return Some(unsafe { str::from_utf8_unchecked(bytes) });
    }
    str::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_byte_is_found_at_any_position() {
        for length in 0..40 {
            let plain = vec![b'a'; length];
            assert!(are_equal(&plain, &plain) && !are_equal(&plain, &[b'a'; 40]));
            for (at, other) in
                (0..length).flat_map(|at| [0, b'a' ^ 1, b'a' ^ 0x80].map(|other| (at, other)))
            {
                let mut changed = plain.clone();
                changed[at] = other;
                assert!(!are_equal(&plain, &changed));
            }
        }
    }

    #[test]
    fn all_lengths_are_appended_with_and_without_room() {
        let bytes = Vec::from_iter(1..=40);
        for (length, capacity) in
            (1..=40).flat_map(|length| [1, length, 64].map(|room| (length, room)))
        {
            let mut out = Vec::with_capacity(capacity);
            out.push(1);
            append(&mut out, &bytes[1..length]);
            assert_eq!(out, bytes[..length]);
        }
    }
}
