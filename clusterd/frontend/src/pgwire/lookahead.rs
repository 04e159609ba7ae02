//! Looks at a client's buffered messages without decoding or removing them. Whatever is malformed
//! counts as [`Upcoming::Other`], and is reported when [`super::frame`] decodes it.

/// A complete message in the buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upcoming<'a> {
    Parse {
        name: &'a [u8],
        text: &'a [u8],
    },
    /// A Bind of the unnamed portal.
    Bind {
        statement: &'a [u8],
    },
    DescribeStatement,
    /// A Describe of the unnamed portal.
    DescribePortal,
    /// An Execute of the unnamed portal without a limit on its rows.
    Execute,
    Other,
}

/// The first message, and the number of its bytes.
pub(super) fn next(input: &[u8]) -> Option<(Upcoming<'_>, usize)> {
    let (&[kind, length @ ..], _) = input.split_first_chunk::<5>()?;
    let length = 1 + u32::from_be_bytes(length) as usize;
    let body = input.get(5..length)?;
    let mut strings = body.splitn(3, |byte| *byte == 0);
    let upcoming = match (kind, body) {
        (b'P', _) => match (strings.next(), strings.next()) {
            (Some(name), Some(text)) => Upcoming::Parse { name, text },
            (_, _) => Upcoming::Other,
        },
        (b'B', [0, ..]) => {
            (strings.nth(1)).map_or(Upcoming::Other, |statement| Upcoming::Bind { statement })
        }
        (b'D', [b'S', ..]) => Upcoming::DescribeStatement,
        (b'D', [b'P', 0]) => Upcoming::DescribePortal,
        (b'E', [0, 0, 0, 0, 0]) => Upcoming::Execute,
        (_, _) => Upcoming::Other,
    };
    Some((upcoming, length))
}

fn all(mut input: &[u8]) -> impl Iterator<Item = Upcoming<'_>> {
    std::iter::from_fn(move || {
        let (upcoming, length) = next(input)?;
        input = &input[length..];
        Some(upcoming)
    })
}

/// Whether the messages have at most one Execute before one that no batch includes, such as a Sync.
pub(super) fn has_one_execute(input: &[u8]) -> bool {
    let ends = all(input).filter(|next| matches!(next, Upcoming::Execute | Upcoming::Other));
    ends.take(2).any(|end| end == Upcoming::Other)
}

/// Whether the buffer seems to end with a Sync or a Flush. A parameter may have the same bytes.
pub(super) fn awaits_answer(input: &[u8]) -> bool {
    matches!(input.last_chunk(), Some([b'S' | b'H', 0, 0, 0, 4]))
}

/// One item for each Execute, for as long as the messages only bind and run this statement.
pub(super) fn executions<'a>(
    input: &'a [u8],
    name: &'a [u8],
    text: &'a [u8],
) -> impl Iterator<Item = ()> {
    let mut is_bound = true;
    let repeats = move |upcoming: &Upcoming<'_>| match *upcoming {
        Upcoming::Parse { .. } => *upcoming == Upcoming::Parse { name, text },
        Upcoming::Bind { statement } => {
            statement == name && !std::mem::replace(&mut is_bound, true)
        }
        Upcoming::DescribeStatement | Upcoming::DescribePortal => true,
        Upcoming::Execute => std::mem::take(&mut is_bound),
        Upcoming::Other => false,
    };
    let run = all(input).take_while(repeats);
    run.filter(|upcoming| *upcoming == Upcoming::Execute)
        .map(drop)
}

/// Whether a text begins like a statement that changes rows.
pub(super) fn begins_with_write(text: &[u8]) -> bool {
    let text = text.trim_ascii_start();
    ["insert", "update", "delete", "merge"].iter().any(|word| {
        (text.get(..word.len())).is_some_and(|start| start.eq_ignore_ascii_case(word.as_bytes()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(all: &[(u8, &[u8])]) -> Vec<u8> {
        let encode = |(kind, body): &(u8, &[u8])| {
            let length = u32::try_from(body.len() + 4).unwrap().to_be_bytes();
            [&[*kind][..], &length, body].concat()
        };
        all.iter().flat_map(encode).collect()
    }

    const PARSE: (u8, &[u8]) = (b'P', b"\0insert\0\0\0");
    const BIND: (u8, &[u8]) = (b'B', b"\0\0\0\0\0\0\0\0");
    const EXECUTE: (u8, &[u8]) = (b'E', b"\0\0\0\0\0");
    const SYNC: (u8, &[u8]) = (b'S', b"");

    #[test]
    fn only_uninterrupted_executions_of_one_statement_count() {
        let count = |all: &[(u8, &[u8])]| executions(&messages(all), b"", b"insert").count();
        assert_eq!(count(&[EXECUTE, PARSE, BIND, EXECUTE, BIND, EXECUTE]), 3);
        assert_eq!(count(&[EXECUTE, SYNC, BIND, EXECUTE]), 1);
        assert_eq!(count(&[EXECUTE, EXECUTE]), 1);
        assert_eq!(count(&[BIND, EXECUTE]), 0);
        assert_eq!(
            count(&[EXECUTE, (b'P', b"\0update\0\0\0"), BIND, EXECUTE]),
            1
        );
        assert_eq!(count(&[EXECUTE, (b'B', b"\0other\0"), EXECUTE]), 1);
    }

    #[test]
    fn a_second_execute_may_still_arrive_until_the_sync_has() {
        assert!(has_one_execute(&messages(&[PARSE, BIND, EXECUTE, SYNC])));
        assert!(!has_one_execute(&messages(&[PARSE, BIND, EXECUTE])));
        assert!(!has_one_execute(&messages(&[
            BIND, EXECUTE, BIND, EXECUTE, SYNC
        ])));
    }

    #[test]
    fn incomplete_and_malformed_messages_begin_nothing() {
        let parse = messages(&[PARSE]);
        assert!((0..parse.len()).all(|length| next(&parse[..length]).is_none()));
        assert_eq!(next(b"P\0\0\0\x03abc"), None);
        assert_eq!(next(b"B\xff\xff\xff\xffabc"), None);
        assert_eq!(
            next(&messages(&[(b'P', b"name")])),
            Some((Upcoming::Other, 9))
        );
        assert_eq!(
            next(&messages(&[(b'E', b"\0\0\0\0\x01")])),
            Some((Upcoming::Other, 10))
        );
    }
}
