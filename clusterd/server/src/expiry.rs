//! Deletes the rows whose TTL has passed, while this node leads ENV.
//!
//! A *pass* goes through the expired rows of a table in the order of [`Ttl::order`], for which the
//! table has an index. Each batch is an ordinary transaction (`expiry/batch.rs`), so a second node
//! that still believes to lead does no harm. Tables take turns, and each batch is followed by a
//! pause of its own duration.
//!
//! A row that cannot be deleted, because of a lock or a constraint, must not keep the others. So a
//! batch that fails is tried again with half its size, and a single row is left for the next pass.

mod batch;

use batch::{Batch, Cursor};
use catalog::rules::Ttl;
use catalog::{Catalog, Item};
use host::Instant;
use host::metrics::counter;
use protocol::monitoring::ExpiryReport;
use repr::{GlobalId, SqlError, SqlState};
use session::adapter::Adapter;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const BATCH_ROWS_MAX: usize = 4096;
/// The pause between two passes is a tenth of the TTL, within these limits.
const REST_MIN: Duration = Duration::from_millis(500);
const REST_MAX: Duration = Duration::from_secs(5);
/// It is at least this many times the duration of the batches that have deleted nothing, since the
/// next pass repeats them.
const FUTILE_REST_FACTOR: u32 = 10;
const FUTILE_REST_MAX: Duration = Duration::from_secs(60);

pub async fn run(adapter: Arc<Adapter>) {
    let mut stopping = adapter.stopping().clone();
    tokio::select! {
        biased;
        _ = stopping.wait_for(|stop| *stop) => {}
        () = expire(&adapter) => {}
    }
}

async fn expire(adapter: &Arc<Adapter>) {
    let (clock, storage) = (&adapter.host().clock, adapter.env().storage());
    let deleted = counter(
        "clusterd_expired_rows_total",
        "Rows that were deleted because of a TTL.",
    );
    let (_, mut changes) = storage.listen_for(|changes| changes.catalog_changed);
    let mut tables: BTreeMap<GlobalId, TableExpiry> = BTreeMap::new();
    loop {
        drop(changes.drain());
        let catalog = Arc::clone(storage.view().catalog());
        let expiring = Vec::from_iter(
            catalog
                .rules
                .iter()
                .filter_map(|(id, _)| Some((catalog.rules.ttl_of(id)?, catalog.item(id)?))),
        );
        let is_leader = adapter.env().group().is_leader();
        tables.retain(|id, _| is_leader && catalog.rules.ttl_of(*id).is_some());
        let mut has_worked = false;
        for (ttl, item) in expiring.iter().filter(|_| is_leader) {
            let table = tables
                .entry(item.id)
                .or_insert_with(|| TableExpiry::new(item));
            if table.is_due(item, clock.now()) {
                let began = clock.now();
                deleted.inc_by(table.step(adapter, &catalog, item, *ttl).await);
                clock.sleep(clock.now().since(began)).await;
                has_worked = true;
            }
        }
        adapter
            .monitor()
            .set_expiry(tables.values().map(|table| table.report.clone()).collect());
        if expiring.is_empty() {
            changes.wait().await;
        } else if !has_worked {
            clock.sleep(REST_MIN).await;
        }
    }
}

struct TableExpiry {
    report: ExpiryReport,
    pass: Pass,
}

struct Pass {
    /// The version of the table that the cursor is for.
    version: u64,
    not_before: Option<Instant>,
    cursor: Option<Cursor>,
    batch_rows: usize,
    error: Option<String>,
    futile: Duration,
}

impl Pass {
    fn new(table: &Item, not_before: Option<Instant>) -> Pass {
        Pass {
            version: table.version,
            not_before,
            cursor: None,
            batch_rows: BATCH_ROWS_MAX,
            error: None,
            futile: Duration::ZERO,
        }
    }
}

impl TableExpiry {
    fn new(table: &Item) -> TableExpiry {
        TableExpiry {
            report: ExpiryReport {
                table: table.id,
                rows_deleted: 0,
                checked_at: None,
                error: None,
            },
            pass: Pass::new(table, None),
        }
    }

    fn is_due(&mut self, table: &Item, now: Instant) -> bool {
        if self.pass.version != table.version {
            self.pass = Pass::new(table, None);
        }
        self.pass.not_before <= Some(now)
    }

    /// Runs one batch, and returns the number of deleted rows.
    async fn step(
        &mut self,
        adapter: &Arc<Adapter>,
        catalog: &Catalog,
        table: &Item,
        ttl: Ttl,
    ) -> u64 {
        let (pass, began) = (&mut self.pass, adapter.host().clock.now());
        let batch = Batch {
            catalog,
            table,
            ttl,
            after: pass.cursor.as_ref(),
            rows_max: pass.batch_rows,
        };
        let (mut deleted, mut is_over) = (0, true);
        match batch.run(adapter).await {
            Ok(None) => {}
            Ok(Some(tried)) => match tried.deletion {
                Err(error) if !may_be_of_one_row(&error) => {
                    pass.error = Some(error.message.clone())
                }
                Err(_) if tried.rows > 1 => (pass.batch_rows, is_over) = (tried.rows / 2, false),
                Err(error) => {
                    (pass.cursor, pass.error, is_over) =
                        (Some(tried.last), Some(error.message.clone()), false)
                }
                Ok(deletion) => {
                    if deletion.has_left_referenced {
                        pass.error = Some("a foreign key still refers to expired rows".to_owned());
                    }
                    (deleted, is_over) = (deletion.rows, tried.rows < pass.batch_rows);
                    (pass.cursor, pass.batch_rows) =
                        (Some(tried.last), (2 * pass.batch_rows).min(BATCH_ROWS_MAX));
                }
            },
            Err(error) => pass.error = Some(error.message.clone()),
        }
        let now = adapter.host().clock.now();
        if deleted == 0 {
            pass.futile += now.since(began);
        }
        self.report.rows_deleted += deleted;
        if (is_over || pass.error.is_some()) && pass.error != self.report.error {
            self.report.error.clone_from(&pass.error);
            if let Some(error) = &pass.error {
                tracing::warn!(table = table.name, error, "cannot delete some expired rows");
            }
        }
        if is_over {
            let rest = if ttl.months > 0 {
                REST_MAX
            } else {
                Duration::from_micros(ttl.us / 10).clamp(REST_MIN, REST_MAX)
            };
            self.pass = Pass::new(
                table,
                Some(now + rest.max((pass.futile * FUTILE_REST_FACTOR).min(FUTILE_REST_MAX))),
            );
            self.report.checked_at = Some(adapter.now());
        }
        deleted
    }
}

/// Whether a smaller batch may succeed.
fn may_be_of_one_row(error: &SqlError) -> bool {
    error.may_be_of_a_row()
        || error.sqlstate.as_str().starts_with("40")
        || [SqlState::LOCK_NOT_AVAILABLE, SqlState::OUT_OF_MEMORY].contains(&error.sqlstate)
}
