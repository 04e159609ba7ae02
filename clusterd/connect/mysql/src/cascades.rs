//! Foreign keys that change rows: CASCADE, SET NULL and SET DEFAULT.
//!
//! InnoDB changes these rows without a trace in the binary log. MySQL 9.6 changes them above the
//! engine and logs them, unless it runs with `innodb_native_foreign_keys`, or applies the log of a
//! server that does not. Each event with rows says which was the case. The parent need not be a
//! table of the source, so any UPDATE or DELETE without that mark may have changed a table with
//! such a key.

use std::collections::BTreeSet;

use connect::TableId;

use crate::Source;
use crate::error::{Error, Problem};
use crate::inspect::definition;
use crate::server::{Flavor, Session};
use crate::tokens::cascades;

/// A flag of an event with rows: the rows that foreign keys have changed for it are in the log,
/// too.
const WITH_CASCADES: u64 = 0x10;

/// The tables of a source that have such foreign keys.
pub(crate) struct Cascades {
    are_logged: bool,
    tables: BTreeSet<TableId>,
}

/// Whether the server logs these rows at present.
pub(crate) async fn are_logged(session: &mut Session) -> Result<bool, Error> {
    if !can_be_logged(session) {
        return Ok(false);
    }
    let sql = "show global variables where variable_name = 'innodb_native_foreign_keys'";
    let rows = session.rows(sql).await?;
    Ok(rows.iter().all(|row| row.text(1) == "OFF"))
}

fn can_be_logged(session: &Session) -> bool {
    session.flavor == Flavor::MySql && session.version >= (9, 6, 0)
}

impl Cascades {
    pub(crate) async fn read(session: &mut Session, source: &Source) -> Result<Cascades, Error> {
        let mut tables = BTreeSet::new();
        // With other servers such tables were refused.
        if can_be_logged(session) {
            for (id, table) in &source.tables {
                let found = definition(session, &table.schema, &table.name).await?;
                tables.extend(found.is_ok_and(|tokens| cascades(&tokens)).then_some(*id));
            }
        }
        Ok(Cascades {
            are_logged: are_logged(session).await?,
            tables,
        })
    }

    /// A statement in the log has given a table such a key.
    pub(crate) fn add(&mut self, id: TableId, source: &Source) -> Result<(), Error> {
        if !self.are_logged {
            return Err(Problem::Cascades.of(id, &source.tables[&id]));
        }
        self.tables.insert(id);
        Ok(())
    }

    /// Checks the flags of an event that updates or deletes rows of any table.
    pub(crate) fn check(&self, flags: u64, source: &Source) -> Result<(), Error> {
        match self.tables.first() {
            Some(id) if flags & WITH_CASCADES == 0 => {
                Err(Problem::Cascades.of(*id, &source.tables[id]))
            }
            Some(_) | None => Ok(()),
        }
    }
}
