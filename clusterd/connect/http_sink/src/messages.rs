//! Divides changes into the bodies of requests. A position counts bodies, so every later release
//! has to divide them in the same places.

use bytes::Bytes;
use connect::sink::Batch;
use connect::{Failure, FailureKind};
use formats::Record;
use serde_json::Value;

use crate::Sink;

const CHANGES_MAX: usize = 1000;
/// Below the limit of 100 kB that some frameworks have. A larger change has a body of its own.
const CHANGES_BYTES_MAX: usize = 64 << 10;

pub(crate) fn bodies(sink: &Sink, batch: Batch) -> Result<Vec<Bytes>, Failure> {
    let head = format!(
        r#"{{"type":"sink.changes","sink":{},"data":["#,
        Value::from(sink.name.as_str())
    );
    // Each change in the list begins with a comma.
    let body = |list: &[u8]| Bytes::from([head.as_bytes(), &list[1..], b"]}"].concat());
    let (mut bodies, mut list, mut count) = (vec![], vec![], 0);
    let mut updates = batch.updates.into_iter().peekable();
    while let Some(&(time, ..)) = updates.peek() {
        let rows = std::iter::from_fn(|| updates.next_if(|(next, ..)| *next == time))
            .map(|(_, row, diff)| (row, diff));
        let records = sink
            .encoder
            .encode(rows.collect())
            .map_err(|error| Failure {
                hint: error.hint(),
                ..Failure::of(FailureKind::Final, &error)
            })?;
        let start = format!(r#",{{"timestamp":"{time}","key":"#);
        for Record { key, value } in records {
            let [key, value] = [&key, &value].map(|json| json.as_deref().unwrap_or(b"null"));
            let change = [start.as_bytes(), key, br#","value":"#, value, b"}"].concat();
            if count == CHANGES_MAX || count > 0 && list.len() + change.len() > CHANGES_BYTES_MAX {
                bodies.push(body(&list));
                list.clear();
                count = 0;
            }
            list.extend(change);
            count += 1;
        }
    }
    bodies.extend((count > 0).then(|| body(&list)));
    Ok(bodies)
}
