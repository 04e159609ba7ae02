//! Sinks to HTTP servers.

use super::{Options, UpstreamContext, sink_id, unfit};
use catalog::{Item, Sink};
use connect::sink::SinkInput;
use formats::Encoder;
use http_sink::{Receiver, ReceiverOptions};
use repr::error::Result;
use std::sync::Arc;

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
    Ok(http_sink::Sink {
        receiver: receiver(Options::by_id(outside, sink.connection)?)?,
        id: sink_id(outside.state, item.id),
        name: item.name.clone(),
        encoder: Encoder::new(&sink.sent, &sink.encoding).map_err(|error| unfit(&error))?,
        feed,
    })
}
