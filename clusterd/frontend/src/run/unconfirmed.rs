//! Single writes that need no read point.
//!
//! The commit of a write checks its reads and the catalog. If it succeeds, the statement would have
//! done the same at the time of the commit, so it does not matter how old this node's state was. Only
//! an answer without a commit, such as an error or `UPDATE 0`, has to come from a read point.

use super::write::locks_rows;
use executor::transaction::snapshot::local_read_point;
use executor::transaction::speculation::{assume_catalog, may_skip_read_point};
use fault_injection::Bug;
use repr::error::Result;
use session::Attempt;
use session::adapter::read_point::{PendingReadPoint, ReadPoint};
use session::statement::compiled::Compiled;
use session::statement::cost::is_quick;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::statement::repeatability::{Repeatability, is_write};

/// Whether a single statement may run on this node's state, and leave all checks to its commit.
pub(super) fn suits(attempt: &Attempt<'_>, prepared: &Prepared, params: &Params) -> bool {
    if !params.names.is_empty() || matches!(prepared.compiled, Compiled::Select(_)) {
        return false;
    }
    if prepared.is_blind_insert() {
        return !attempt.request().is_cautious();
    }
    is_write(&prepared.source.statement)
        && !attempt.adapter.env().group().leads_alone()
        && is_checked(attempt, prepared)
        && may_skip_read_point(attempt)
}

/// Whether the checks of the commit cover all that the statement reads.
pub(super) fn is_checked(attempt: &Attempt<'_>, prepared: &Prepared) -> bool {
    prepared.is_blind_insert()
        || Repeatability::of(prepared) == Repeatability::Checked
            && !locks_rows(attempt.context, &prepared.compiled)
}

/// The start of a statement on an unconfirmed state.
pub(super) struct Unconfirmed {
    point: ReadPoint,
    /// For a statement that may take long. Any DDL meanwhile would fail the check of the catalog.
    confirmation: Option<PendingReadPoint>,
}

impl Unconfirmed {
    pub fn begin(attempt: &mut Attempt<'_>, prepared: &Prepared) -> Result<Unconfirmed> {
        let point = local_read_point(attempt);
        assume_catalog(attempt, &point)?;
        let needs_check = !Bug::UnconfirmedCatalogUnchecked.is_active()
            && !attempt.adapter.env().group().leads_alone();
        (attempt.txn.snapshot_mut()).set_unconfirmed_catalog(needs_check);
        let may_take_long = needs_check && !is_quick(&prepared.compiled);
        let confirmation = may_take_long.then(|| attempt.adapter.read_points().request());
        Ok(Unconfirmed {
            point,
            confirmation: confirmation.transpose()?,
        })
    }

    /// Spares the commit the check of the catalog if a read point has confirmed it meanwhile.
    pub fn end(self, attempt: &mut Attempt<'_>) {
        let confirmed = self.confirmation.and_then(PendingReadPoint::arrived);
        let version = |point: &ReadPoint| point.state.catalog().version;
        if confirmed.is_some_and(|point| version(&point) == version(&self.point)) {
            attempt.txn.snapshot_mut().set_unconfirmed_catalog(false);
        }
    }
}
