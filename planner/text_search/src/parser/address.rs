//! Recognizes host names, email addresses, the paths of URLs, and file names.

use super::{Match, Text, TokenKind, number};
use repr::search::is_space;

/// Reads labels of ASCII letters and digits with `.`, `-` or `_` between them. Returns the end of the longest
/// host name among them, and the end of the last label. A host name ends with a point and two or more letters.
fn labels(text: &Text<'_>, start: usize) -> (Option<usize>, usize) {
    let (mut host_end, mut end) = (None, text.skip_ascii(start, u8::is_ascii_alphanumeric));
    while let separator @ (b'.' | b'-' | b'_') = text.byte(end)
        && let Some(label_end) = text.skip_some(end + 1, u8::is_ascii_alphanumeric)
    {
        let label = text.slice(end + 1, label_end);
        if separator == b'.'
            && label.len() >= 2
            && label.bytes().all(|byte| byte.is_ascii_alphabetic())
        {
            host_end = Some(label_end);
        }
        end = label_end;
    }
    (host_end, end)
}

fn with_port(text: &Text<'_>, end: usize) -> usize {
    let port = (text.byte(end) == b':').then(|| text.skip_some(end + 1, u8::is_ascii_digit));
    port.flatten().unwrap_or(end)
}

/// Sets `hostless_end` to the end of the labels. Those that are not part of the match begin no other one.
pub(super) fn host_or_email(
    text: &Text<'_>,
    start: usize,
    hostless_end: &mut usize,
) -> Option<Match> {
    let (host_end, end) = labels(text, start);
    *hostless_end = end;
    match email(text, end) {
        Some(end) => Some((TokenKind::Email, end)),
        None => Some((TokenKind::Host, with_port(text, host_end?))),
    }
}

/// The rest of an email address, from its `@` on.
pub(super) fn email(text: &Text<'_>, at: usize) -> Option<usize> {
    (text.byte(at) == b'@' && text.byte(at + 1).is_ascii_alphanumeric()).then_some(())?;
    let digits_end = text.skip_some(at + 1, u8::is_ascii_digit);
    // `1e5.org` begins with a number.
    digits_end
        .is_none_or(|end| number::exponent(text, end).is_none())
        .then_some(())?;
    Some(with_port(text, labels(text, at + 1).0?))
}

/// A slash, and at least one character that a URL may have.
pub(super) fn url_path(text: &Text<'_>, at: usize) -> Option<usize> {
    (text.byte(at) == b'/').then_some(())?;
    text.skip_some(at + 1, |byte| {
        byte.is_ascii_graphic() && !br#""<>\^`{|}"#.contains(byte)
    })
}

/// The characters that a file name had last.
#[derive(Clone, Copy)]
enum PathState {
    Start,
    /// The point at the start, after which no name may follow.
    LeadingDot,
    Slash,
    Tilde,
    /// A point after a slash.
    Dot,
    TwoDots,
    Name,
    /// A point after a name.
    Extension,
}

/// A file name that begins with `/`, `~`, `./` or `..`.
pub(super) fn path(text: &Text<'_>, start: usize) -> Option<usize> {
    longest_path(text, start, PathState::Start)
}

/// The rest of a file name that begins with a word, from the point or the slash after that word.
pub(super) fn file(text: &Text<'_>, at: usize) -> Option<usize> {
    longest_path(text, at, PathState::Name)
}

fn longest_path(text: &Text<'_>, mut at: usize, mut state: PathState) -> Option<usize> {
    use PathState::{Dot, Extension, LeadingDot, Name, Slash, Start, Tilde, TwoDots};
    let mut end = None;
    loop {
        let byte = text.byte(at);
        let is_name = byte.is_ascii_alphanumeric() || byte == b'_';
        state = match (state, byte) {
            (Slash | Tilde | Dot | Name | Extension, _) if is_name => Name,
            (Name, b'-') => Name,
            (Name, b'.') => Extension,
            (Start, b'.') => LeadingDot,
            (Slash, b'.') => Dot,
            (LeadingDot | Dot, b'.') => TwoDots,
            (Start | Slash, b'~') => Tilde,
            (Start | LeadingDot | Tilde | Dot | TwoDots | Name, b'/') => Slash,
            (_, _) => return end,
        };
        at += 1;
        match state {
            Name => end = Some(at),
            TwoDots if text.char(at).is_none_or(|c| c == '/' || is_space(c)) => end = Some(at),
            Start | LeadingDot | Slash | Tilde | Dot | TwoDots | Extension => {}
        }
    }
}
