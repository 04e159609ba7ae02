//! The changes that were logged while a snapshot began. The log has whole rows, so it does not
//! matter which of these changes the snapshot has.

use std::collections::BTreeMap;
use std::sync::Arc;

use connect::TableId;
use connect::batch::Change;
use host::Clock;
use repr::Row;

use crate::cascades::Cascades;
use crate::error::Error;
use crate::log::Log;
use crate::received::Received;
use crate::server::{SILENCE_MAX, Session, within};
use crate::settings::Settings;
use crate::{BinlogPosition, Position, Source};

/// The rows of a table that count in place of those of the snapshot.
#[derive(Default)]
pub(crate) struct Overlay {
    is_truncated: bool,
    /// By key. `None`: the row was deleted.
    rows: BTreeMap<Row, Option<Row>>,
}

impl Overlay {
    /// Whether the snapshot's row with this key is left out.
    pub(crate) fn hides(&self, key: &Row) -> bool {
        self.is_truncated || self.rows.contains_key(key)
    }

    /// Takes one of its own rows, once all rows of the snapshot were read.
    pub(crate) fn take_row(&mut self) -> Option<Row> {
        std::iter::from_fn(|| self.rows.pop_first()).find_map(|(_, row)| row)
    }

    fn add(&mut self, change: Change) {
        match change {
            Change::Insert(new) => drop(self.rows.insert(new.key, Some(new.row))),
            Change::Update { key, new } => {
                self.rows.extend([(key, None), (new.key, Some(new.row))])
            }
            Change::Delete { key } => drop(self.rows.insert(key, None)),
            Change::Copies(..) => unreachable!("every table from MySQL has a key"),
            Change::Truncate => {
                self.is_truncated = true;
                self.rows.clear();
            }
        }
    }
}

/// Reads the log between two places. Returns the position of the second, too.
pub(crate) async fn read(
    source: &Source,
    settings: &Settings,
    first: BinlogPosition,
    second: &BinlogPosition,
    clock: &Arc<dyn Clock>,
) -> Result<(BTreeMap<TableId, Overlay>, Position), Error> {
    let mut session = Session::open(&source.server, clock).await?;
    let cascades = Cascades::read(&mut session, source).await?;
    let (mut log, created) = Log::open(session, source.server_id.max(1), &first).await?;
    let first = Position {
        server: settings.server().to_owned(),
        created,
        place: first,
    };
    let mut received = Received::new(source, &first, settings.ignores_case(), cascades);
    while received.complete().place.order() < second.order() {
        received.event(&within(clock, SILENCE_MAX, log.next()).await?)?;
        let bytes_max = source.transaction_bytes_max;
        if received.ready_bytes() > bytes_max {
            let place = first.place;
            return Err(Error::LongTransaction { place, bytes_max });
        }
    }
    let (changes, position) = received.take();
    let mut overlays = BTreeMap::<TableId, Overlay>::new();
    for (id, change) in changes {
        overlays.entry(id).or_default().add(change);
    }
    Ok((overlays, position))
}
