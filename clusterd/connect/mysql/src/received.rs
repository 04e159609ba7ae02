//! Collects the events of the log into whole transactions.

use std::collections::BTreeMap;
use std::mem;

use connect::TableId;
use connect::batch::{Change, PIECE_BYTES};
use mysql_async::binlog::BinlogChecksumAlg;
use mysql_async::binlog::events::Event;

use crate::cascades::Cascades;
use crate::error::{Error, Problem, Unreadable};
use crate::input::Input;
use crate::layout::{Layout, Operation};
use crate::log::event;
use crate::open_changes::{OpenChanges, Savepoint};
use crate::statement::{Effect, Statement, is_same_name};
use crate::{BinlogPosition, Position, Source};

/// Flags of an event.
const USES_TEMPORARY_TABLE: u16 = 0x04;
const IGNORABLE: u16 = 0x80;
/// A flag of an event with rows: the table maps end with it.
const ENDS_STATEMENT: u64 = 0x01;
/// A flag of MariaDB's GTID event: one statement follows, without BEGIN and COMMIT.
const STANDALONE: u8 = 0x01;

/// The changes received since the last commit began.
pub(crate) struct Received<'a> {
    source: &'a Source,
    ignores_case: bool,
    cascades: Cascades,
    /// The changes of whole transactions, up to `complete`.
    ready: Vec<(TableId, Change)>,
    ready_bytes: usize,
    complete: Position,
    /// The end of the last event that had a place.
    offset: u64,
    /// The file that the next format event begins.
    next_file: Option<String>,
    open: Option<Transaction<'a>>,
    changes: OpenChanges,
}

/// A transaction whose end has not come yet.
#[derive(Default)]
struct Transaction<'a> {
    /// Otherwise its first statement is also its last.
    has_begun: bool,
    /// The transaction's events were unpacked from one compressed event, and share its position.
    is_compressed: bool,
    /// By the server's number of a table: the tables here that follow it.
    layouts: BTreeMap<u64, Vec<(TableId, Layout<'a>)>>,
}

impl<'a> Received<'a> {
    pub(crate) fn new(
        source: &'a Source,
        position: &Position,
        ignores_case: bool,
        cascades: Cascades,
    ) -> Received<'a> {
        Received {
            source,
            ignores_case,
            cascades,
            ready: vec![],
            ready_bytes: 0,
            complete: position.clone(),
            offset: position.place.offset,
            next_file: None,
            open: None,
            changes: OpenChanges::default(),
        }
    }

    /// The end of the last whole transaction.
    pub(crate) fn complete(&self) -> &Position {
        &self.complete
    }

    pub(crate) fn ready_bytes(&self) -> usize {
        self.ready_bytes
    }

    /// The whole transactions, and the position after them.
    pub(crate) fn take(&mut self) -> (Vec<(TableId, Change)>, Position) {
        self.ready_bytes = 0;
        (mem::take(&mut self.ready), self.complete.clone())
    }

    /// Whether the open transaction has so many changes that they have to be staged.
    pub(crate) fn has_piece(&self) -> bool {
        self.changes.unstaged_bytes() > PIECE_BYTES.min(self.source.transaction_bytes_max / 4)
    }

    pub(crate) fn take_piece(&mut self) -> Vec<(TableId, Change)> {
        self.changes.take_piece()
    }

    /// Whether a commit would include half of a transaction.
    pub(crate) fn is_divided(&self) -> bool {
        self.changes.is_divided()
    }

    /// Prepares for the events after the last whole transaction to come again.
    pub(crate) fn rewind(&mut self) {
        self.changes.rewind();
        (self.open, self.offset) = (None, self.complete.place.offset);
    }

    /// Takes in the next event. After an error, what is ready can still be committed.
    pub(crate) fn event(&mut self, event: &Event) -> Result<(), Error> {
        let header = event.header();
        let code = header.event_type_raw();
        let mut input = Input(event.data());
        match code {
            event::HEARTBEAT | event::HEARTBEAT_V2 => return Ok(()),
            event::ROTATE => {
                input.take(8).ok_or_else(|| self.damaged())?;
                self.next_file = Some(String::from_utf8_lossy(input.0).into_owned());
                return Ok(());
            }
            event::FORMAT => return self.begin_file(header.timestamp(), header.log_pos().into()),
            _ => {}
        }
        let has_place = self.advance(event)?;
        match code {
            event::GTID | event::ANONYMOUS_GTID | event::TAGGED_GTID => self.begin(false)?,
            event::MARIADB_GTID => {
                let flags = *input.0.get(12).ok_or_else(|| self.damaged())?;
                self.begin(flags & STANDALONE == 0)?;
            }
            event::COMPRESSED_TRANSACTION => self.open.get_or_insert_default().is_compressed = true,
            event::QUERY => self.statement(input, header.flags_raw(), has_place)?,
            event::XID => self.end(true, has_place)?,
            // Only with a single phase is it a commit.
            event::XA_PREPARE => self.end(input.byte() == Some(1), has_place)?,
            event::TABLE_MAP => self.table_map(input)?,
            event::INSERT_V1..=event::DELETE_V1
            | event::INSERT..=event::DELETE
            | event::PARTIAL_UPDATE
            | event::COMPRESSED_ROWS_FIRST..=event::COMPRESSED_ROWS_LAST => {
                self.rows(code, input)?
            }
            event::LOAD_QUERY => return Err(self.unreadable(Unreadable::Statement)),
            event::COMPRESSED_QUERY => return Err(self.unreadable(Unreadable::Compressed)),
            event::INCIDENT => return Err(self.unreadable(Unreadable::Incident)),
            _ if event::WITHOUT_EFFECT.contains(&code) || header.flags_raw() & IGNORABLE != 0 => {}
            _ => return Err(self.unreadable(Unreadable::UnknownEvent(code))),
        }
        let bytes_max = self.source.transaction_bytes_max;
        match &self.open {
            None => self.complete.place.offset = self.offset,
            Some(_) if self.changes.memory_bytes() > bytes_max => {
                let place = self.complete.place.clone();
                return Err(Error::LongTransaction { place, bytes_max });
            }
            Some(_) => {}
        }
        Ok(())
    }

    fn begin_file(&mut self, created: u32, offset: u64) -> Result<(), Error> {
        let file = self.next_file.take().ok_or_else(|| self.damaged())?;
        // A transaction that a crash has cut off was rolled back.
        if self.open.is_some() {
            self.end(false, true)?;
        }
        self.offset = offset;
        self.complete.created = created;
        self.complete.place = BinlogPosition { file, offset };
        Ok(())
    }

    /// Checks an event and moves to its end. Returns whether that is known: newer versions of
    /// MariaDB leave it out within a transaction.
    fn advance(&mut self, event: &Event) -> Result<bool, Error> {
        if self.open.as_ref().is_some_and(|open| open.is_compressed) {
            return Ok(true);
        }
        let computed = || event.calc_checksum(BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32);
        if event
            .checksum()
            .is_some_and(|sent| u32::from_le_bytes(sent) != computed())
        {
            return Err(self.damaged());
        }
        match u64::from(event.header().log_pos()) {
            0 => Ok(false),
            // The number has 32 bits, and one huge transaction can make a file longer.
            end if end < self.offset => Err(self.damaged()),
            end => {
                self.offset = end;
                Ok(true)
            }
        }
    }

    fn begin(&mut self, has_begun: bool) -> Result<(), Error> {
        if self.open.is_some() {
            return Err(self.damaged());
        }
        self.open.get_or_insert_default().has_begun = has_begun;
        Ok(())
    }

    fn end(&mut self, is_committed: bool, has_place: bool) -> Result<(), Error> {
        if !has_place {
            return Err(self.damaged());
        }
        if !is_committed {
            self.changes.roll_back(Savepoint::default())?;
        }
        let (changes, bytes) = mem::take(&mut self.changes).finish();
        self.open = None;
        self.ready.extend(changes);
        self.ready_bytes += bytes;
        Ok(())
    }

    fn statement(&mut self, input: Input<'_>, flags: u16, has_place: bool) -> Result<(), Error> {
        let statement =
            Statement::read(input, flags & USES_TEMPORARY_TABLE != 0, self.ignores_case);
        let statement = statement.ok_or_else(|| self.damaged())?;
        for (id, table) in &self.source.tables {
            if statement.adds_cascade(table) {
                self.cascades.add(*id, self.source)?;
            }
        }
        let effect = statement.effect(self.source);
        let open = self.open.get_or_insert_default();
        match effect {
            Effect::Nothing => {}
            Effect::Begin => open.has_begun = true,
            Effect::Commit => return self.end(true, has_place),
            Effect::Rollback => return self.end(false, has_place),
            Effect::Savepoint(name) => self.changes.set_savepoint(name),
            // The log has rows that were rolled back if the transaction has also written a table
            // without transactions.
            Effect::RollbackTo(name) => match self.changes.savepoint(&name) {
                Some(savepoint) => self.changes.roll_back(savepoint)?,
                None => return Err(self.damaged()),
            },
            Effect::Truncate(id) => self.changes.push(id, Change::Truncate),
            Effect::Spoils(id, problem) => return Err(problem.of(id, &self.source.tables[&id])),
            Effect::CommitPrepared => return Err(self.unreadable(Unreadable::Xa)),
            Effect::Unknown => return Err(self.unreadable(Unreadable::Statement)),
        }
        if open.has_begun {
            Ok(())
        } else {
            self.end(true, has_place)
        }
    }

    fn table_map(&mut self, mut input: Input<'_>) -> Result<(), Error> {
        let (number, _) = table_and_flags(&mut input).ok_or_else(|| self.damaged())?;
        let mut name = || {
            let name = String::from_utf8_lossy(input.prefixed(1)?);
            input.byte().map(|_| name)
        };
        let (schema, name) = name().zip(name()).ok_or_else(|| self.damaged())?;
        let is_same = |one: &str, other: &str| is_same_name(one, other, self.ignores_case);
        let mut layouts = vec![];
        for (id, table) in &self.source.tables {
            if is_same(&name, &table.name) && is_same(&schema, &table.schema) {
                let layout =
                    Layout::read(table, input).map_err(|problem| problem.of(*id, table))?;
                layouts.push((*id, layout));
            }
        }
        let open = self.open.get_or_insert_default();
        open.has_begun = true;
        open.layouts.insert(number, layouts);
        Ok(())
    }

    fn rows(&mut self, code: u8, mut input: Input<'_>) -> Result<(), Error> {
        let (number, flags) = table_and_flags(&mut input).ok_or_else(|| self.damaged())?;
        if (event::INSERT..=event::DELETE).contains(&code) {
            // More about the rows, after a length that counts itself.
            let more = input
                .little(2)
                .and_then(|length| input.take((length as usize).checked_sub(2)?));
            more.ok_or_else(|| self.damaged())?;
        }
        let logged = |name, needed| Err(Problem::Logged { name, needed });
        let operation = match code {
            event::INSERT_V1 | event::INSERT => Ok(Operation::Insert),
            event::UPDATE_V1 | event::UPDATE => Ok(Operation::Update),
            event::DELETE_V1 | event::DELETE => Ok(Operation::Delete),
            event::PARTIAL_UPDATE => logged("binlog_row_value_options", "''"),
            _ => logged("log_bin_compress", "OFF"),
        };
        if !matches!(operation, Ok(Operation::Insert)) {
            self.cascades.check(flags, self.source)?;
        }
        let Some(open) = &mut self.open else {
            return Err(self.damaged());
        };
        let Some(layouts) = open.layouts.get_mut(&number) else {
            return Err(self.damaged());
        };
        for (id, layout) in layouts {
            let take = |change: Change| {
                self.changes.push(*id, change);
                self.changes.memory_bytes() <= self.source.transaction_bytes_max
            };
            let read = operation
                .clone()
                .and_then(|operation| layout.changes(operation, input, take));
            read.map_err(|problem| problem.of(*id, &self.source.tables[id]))?;
        }
        if flags & ENDS_STATEMENT != 0 {
            open.layouts.clear();
        }
        Ok(())
    }

    fn damaged(&self) -> Error {
        self.unreadable(Unreadable::Damaged)
    }

    fn unreadable(&self, problem: Unreadable) -> Error {
        let place = self.complete.place.clone();
        Error::Unreadable { place, problem }
    }
}

/// How table maps and events with rows begin.
fn table_and_flags(input: &mut Input<'_>) -> Option<(u64, u64)> {
    Some((input.little(6)?, input.little(2)?))
}
