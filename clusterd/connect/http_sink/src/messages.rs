//! The JSON of changes and requests. A position counts changes, so every later release has to put them
//! into the same order.

use std::collections::VecDeque;

use bytes::Bytes;
use connect::sink::Batch;
use connect::{Failure, FailureKind};
use formats::{Encoder, Record};
use serde_json::Value;

/// Changes that are not delivered yet. Each begins with a comma.
pub(crate) type ChangeQueue = VecDeque<Vec<u8>>;

/// A status quotes this much of a change.
const EXCERPT_BYTES_MAX: usize = 300;

pub(crate) fn encode(
    encoder: &Encoder,
    batch: Batch,
    queue: &mut ChangeQueue,
) -> Result<(), Failure> {
    let mut updates = batch.updates.into_iter().peekable();
    while let Some(&(time, ..)) = updates.peek() {
        let rows = std::iter::from_fn(|| updates.next_if(|(next, ..)| *next == time))
            .map(|(_, row, diff)| (row, diff));
        let records = encoder.encode(rows.collect()).map_err(|error| Failure {
            hint: error.hint(),
            ..Failure::of(FailureKind::Final, &error)
        })?;
        let start = format!(r#",{{"timestamp":"{time}","key":"#);
        for Record { key, value } in records {
            let [key, value] = [&key, &value].map(|json| json.as_deref().unwrap_or(b"null"));
            queue.push_back([start.as_bytes(), key, br#","value":"#, value, b"}"].concat());
        }
    }
    Ok(())
}

/// The body of a request with the first `count` changes.
pub(crate) fn body(sink: &str, queue: &ChangeQueue, count: usize) -> Bytes {
    let head = format!(
        r#"{{"type":"sink.changes","sink":{},"data":["#,
        Value::from(sink)
    );
    let mut body = head.into_bytes();
    for (number, change) in queue.range(..count).enumerate() {
        body.extend(&change[usize::from(number == 0)..]);
    }
    body.extend(b"]}");
    body.into()
}

pub(crate) fn excerpt(change: &[u8]) -> String {
    let shown = &change[1..change.len().min(EXCERPT_BYTES_MAX)];
    let rest = if change.len() > EXCERPT_BYTES_MAX {
        "..."
    } else {
        ""
    };
    format!("{}{rest}", String::from_utf8_lossy(shown))
}
