//! A COPY that has begun: the rows that it reads or writes.

use crate::activity::CopyProgress;
use crate::adapter::read_point::ReadPoint;
use crate::statement::new_rows::NewRows;
use crate::statement::output::RowSet;
use crate::statement::subscription::Subscription;
use catalog::Item;
use copy_format::decode::LineDecoder;
use copy_format::encode::RowEncoder;
use copy_format::store::{Parquet, Store};
use planner::plans::CopyOptions;
use planner::routine::trigger::TableTriggers;
use planner::statement::{CopyPlace, SequenceCalls};
use std::sync::Arc;

/// A COPY FROM that waits for data.
pub struct CopyIn {
    pub columns: usize,
    /// The format code of all columns in the protocol.
    pub format_code: i16,
    pub decoder: LineDecoder,
    pub point: ReadPoint,
    pub item: Arc<Item>,
    /// The checks that rows pass when they arrive.
    pub new_rows: NewRows,
    /// The steps that rows pass only before they are written, if there are any.
    pub late: Option<LateSteps>,
    /// Size of the decoded rows at which they are moved into the load.
    pub held_bytes_max: usize,
    /// With the number of rows that it has.
    pub load: Option<(Box<table_engine::table::LoadWriter>, u64)>,
    pub progress: Arc<CopyProgress>,
    /// The error of a BEFORE STATEMENT trigger. As in PostgreSQL, the client gets it once it sends rows: psql would
    /// otherwise run those of a script as statements.
    pub error: Option<repr::SqlError>,
    /// `None`: the data comes from the client.
    pub remote: Option<Remote>,
}

/// A COPY TO that is ready to send.
pub struct CopyOut {
    pub columns: usize,
    pub encoder: RowEncoder,
    pub source: CopyRows,
    pub progress: Arc<CopyProgress>,
    /// `None`: the data goes to the client.
    pub remote: Option<Remote>,
}

pub enum CopyRows {
    Rows(RowSet),
    Subscribe(Box<Subscription>),
}

/// The file store that a COPY reads or writes. It has not been accessed yet.
pub struct Remote {
    pub store: Box<dyn Store>,
    pub place: CopyPlace,
    pub options: CopyOptions,
    pub parquet: Option<&'static dyn Parquet>,
}

/// In this order.
pub struct LateSteps {
    /// Calls that give columns their values.
    pub sequences: Option<SequenceCalls>,
    pub triggers: Option<Arc<TableTriggers>>,
    pub new_rows: NewRows,
}
