//! Operations on byte strings that are mostly a few bytes long, such as packed columns. For those,
//! the standard library's functions spend most of their time on calls and on alignment.

use std::mem::MaybeUninit;
use wide::u8x16;

/// A buffer starts with room for a short row. A vector would be reallocated three times to get there.
const CAPACITY_BYTES_MIN: usize = 64;
const VECTOR_BYTES: usize = size_of::<u8x16>();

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

/// The offset of the first `a` or `b` at or after `from`, or else the length.
#[inline(always)]
pub fn find_either(a: u8, b: u8, bytes: &[u8], from: usize) -> usize {
    let Some(vector) = bytes.get(from..).and_then(<[u8]>::first_chunk) else {
        return find_in_tail(a, b, bytes, from);
    };
    match matches_in(a, b, *vector) {
        0 => find_far(a, b, bytes, from + VECTOR_BYTES),
        matches => from + matches.trailing_zeros() as usize,
    }
}

#[inline(never)]
fn find_far(a: u8, b: u8, bytes: &[u8], mut from: usize) -> usize {
    for vector in bytes[from..].as_chunks().0 {
        match matches_in(a, b, *vector) {
            0 => from += VECTOR_BYTES,
            matches => return from + matches.trailing_zeros() as usize,
        }
    }
    find_in_tail(a, b, bytes, from)
}

/// Less than a vector is left, so this reads some earlier bytes, and ignores their matches.
#[inline]
fn find_in_tail(a: u8, b: u8, bytes: &[u8], from: usize) -> usize {
    let (from, length) = (from.min(bytes.len()), bytes.len());
    let matches = if let Some(last) = bytes.last_chunk() {
        matches_in(a, b, *last) >> (VECTOR_BYTES - (length - from))
    } else if let Some((first, last)) = bytes.first_chunk().zip(bytes.last_chunk()) {
        let (first, last) = (u64::from_le_bytes(*first), u64::from_le_bytes(*last));
        let ends = matches_in(
            a,
            b,
            (u128::from(first) | u128::from(last) << 64).to_le_bytes(),
        );
        (ends & 0xff | ends >> 8 << (length - 8)) >> from
    } else {
        return (from..length)
            .find(|at| bytes[*at] == a || bytes[*at] == b)
            .unwrap_or(length);
    };
    length.min(from + matches.trailing_zeros() as usize)
}

/// A bit for each byte that is `a` or `b`.
#[inline(always)]
fn matches_in(a: u8, b: u8, vector: [u8; VECTOR_BYTES]) -> u32 {
    let vector = u8x16::from_array(vector);
    (vector.simd_eq(u8x16::splat(a)) | vector.simd_eq(u8x16::splat(b))).to_bitmask()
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
    fn the_first_of_two_bytes_is_found_from_any_offset() {
        for length in 0..52 {
            for (first, second) in (0..=length).flat_map(|a| (0..=length).map(move |b| (a, b))) {
                let mut bytes = vec![0x80; length + 1];
                (bytes[first], bytes[second]) = (0, 0xff);
                for from in 0..length + 3 {
                    let expected = [first, second].into_iter().filter(|at| *at >= from).min();
                    assert_eq!(
                        find_either(0, 0xff, &bytes[..length], from),
                        expected.unwrap_or(length),
                        "{bytes:?} from {from}"
                    );
                }
            }
        }
    }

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
