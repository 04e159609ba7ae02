//! Operations on byte strings that are mostly a few bytes long, such as packed columns. For those,
//! the standard library's functions spend most of their time on calls and on alignment.

use std::mem::MaybeUninit;

/// As `Vec::extend_from_slice`, without a call of `memcpy` for up to 32 bytes.
#[inline(always)]
pub fn append(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = bytes.len();
    let Some(room) = out
        .spare_capacity_mut()
        .get_mut(..length)
        .filter(|_| length <= 32)
    else {
        return append_long(out, bytes);
    };
    match length {
        17.. => copy_ends::<16>(bytes, room),
        8.. => copy_ends::<8>(bytes, room),
        4.. => copy_ends::<4>(bytes, room),
        2.. => copy_ends::<2>(bytes, room),
        1 => copy_ends::<1>(bytes, room),
        0 => {}
    }
    // SAFETY: the two ends cover all of `room`, which follows the old content.
    unsafe { out.set_len(out.len() + length) };
}

#[inline(never)]
fn append_long(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(bytes);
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
