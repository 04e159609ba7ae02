//! Where a sink goes on after SET FROM, and after a restore.

use std::sync::Arc;

use catalog::sink::PreviousRelation;
use catalog::{Item, ItemKind, Sink};
use repr::{Feature, Level, Timestamp};

use super::State;
use super::retention::UNSENT_US_MAX;
use crate::progress::position_as_time;

impl State {
    /// The relation that a sink had before SET FROM, for as long as the sink needs it.
    pub fn unsent_relation(&self, sink: &Sink) -> Option<PreviousRelation> {
        let previous = sink.options.previous?;
        (position_as_time(self, sink.shard).unwrap_or(0) <= sink.as_of).then_some(previous)
    }

    /// As [`State::unsent_relation`], unless the sink has lost that relation's history anyway.
    pub fn retained_relation(&self, sink: &Sink) -> Option<PreviousRelation> {
        self.unsent_relation(sink).filter(|previous| {
            let retained = self.retained_from(previous.id);
            let sent = self.last_sent(sink);
            self.last_ts.saturating_sub(sent) <= UNSENT_US_MAX
                || retained.is_some_and(|from| from <= sent)
        })
    }

    /// The time of the rows from which a sink goes on.
    pub(super) fn last_sent(&self, sink: &Sink) -> Timestamp {
        let upper = position_as_time(self, sink.shard).unwrap_or(0);
        upper.saturating_sub(1).max(sink.begin())
    }

    /// Pauses all sinks in the first state of a restored environment.
    pub fn pause_sinks(&mut self) {
        self.change_sinks(|_, sink| sink.options.is_paused = true);
    }

    /// Lets the sinks of a restored environment begin now, unless their unsent changes are still
    /// there. Views are built again without history, and the table of a mirror is ahead of the backup.
    pub(super) fn restart_sinks(&mut self) {
        self.change_sinks(|state, sink| {
            let relation = state.catalog.item(sink.from);
            let has_history = relation.is_some_and(|relation| relation.shard().is_some())
                && state.unsent_relation(sink).is_none()
                && state.last_ts.saturating_sub(state.last_sent(sink)) < UNSENT_US_MAX;
            if sink.is_mirror() || !has_history {
                (sink.as_of, sink.options.previous) = (state.last_ts, None);
                sink.options.first_as_of = None;
            }
        });
    }

    fn change_sinks(&mut self, change: impl Fn(&State, &mut Sink)) {
        let before = Arc::clone(&self.catalog);
        for item in before.items.sources() {
            let mut item = Item::clone(item);
            if let ItemKind::Sink(sink) = &mut item.kind {
                change(self, sink);
                Arc::make_mut(&mut self.catalog).items.put(Arc::new(item));
            }
        }
    }
}

/// Sets the times of a sink that is updated at `ts`. A new relation may lack earlier history.
/// An `as_of` of zero asks a mirror to begin anew with the same relation.
pub(super) fn note_update(before: &Sink, sink: &mut Sink, ts: Timestamp, level: Level) {
    if sink.is_mirror() {
        if sink.as_of == 0 || (before.from, &before.sent) != (sink.from, &sink.sent) {
            sink.as_of = ts;
            if level.has(Feature::SinkOptions) {
                sink.options.first_as_of = before.options.first_as_of.or(Some(before.as_of));
            }
        }
    } else if (before.from, before.sent.len()) != (sink.from, sink.sent.len()) {
        sink.as_of = ts;
        sink.options.previous = Some(PreviousRelation {
            id: before.from,
            arity: before.sent.len(),
            as_of: before.as_of,
        });
    }
}
