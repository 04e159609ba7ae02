//! Sinks to HTTP servers.

use super::{Options, UpstreamContext, sink_id, unfit};
use catalog::{Item, Sink};
use connect::sink::SinkInput;
use formats::Encoder;
use http_sink::{DEFAULT_TIMEOUT, Receiver, ReceiverOptions, RequestSize};
use repr::Feature;
use repr::error::Result;
use std::sync::Arc;
use std::time::Duration;

pub use http_sink::single_change;

pub fn receiver(options: Options<'_>) -> Result<Receiver> {
    Receiver::new(ReceiverOptions {
        url: options.required("url")?,
        headers: options.text("headers")?,
        signing_keys: options.text("signing key")?,
        authorities: options.text("ssl certificate authority")?,
        guard: options.guard(),
    })
}

pub(super) fn sink(
    outside: UpstreamContext<'_>,
    item: &Item,
    sink: &Sink,
    feed: Arc<dyn SinkInput>,
) -> Result<http_sink::Sink> {
    let options = &sink.options;
    let limit = |option: Option<u64>, default| option.map_or(default, |limit| limit as usize);
    Ok(http_sink::Sink {
        receiver: receiver(Options::by_id(outside, sink.connection)?)?,
        id: sink_id(outside.state, item.id),
        name: item.name.clone(),
        encoder: Encoder::new(&sink.sent, &sink.encoding)
            .map_err(|error| unfit(&error))?
            .with_portable_json(options.has_portable_json),
        feed,
        begin: sink.begin(),
        size_max: RequestSize {
            changes: limit(options.request_changes_max, RequestSize::DEFAULT.changes),
            bytes: limit(options.request_bytes_max, RequestSize::DEFAULT.bytes),
        },
        timeout: options
            .request_timeout_us
            .map_or(DEFAULT_TIMEOUT, Duration::from_micros),
        may_split: outside.state.catalog().level.has(Feature::SinkOptions),
        skipped_change: options.skipped_change.clone(),
    })
}
