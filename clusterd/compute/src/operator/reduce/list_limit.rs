//! Fails a query whose list cannot become a value, before the rest of its input is sorted in memory.
//!
//! A count for each group would take memory itself. So each aggregate holds a majority vote (Boyer and
//! Moore), weighted by bytes: it has one candidate group, which gains by its own values and loses by those
//! of others. The lead is a lower bound of the candidate's size. If no group dominates, the general limit
//! of a query's memory applies.

use crate::data::types::{Update, WideDiff};
use crate::operator::channel::{Edge, KeyedRows};
use crate::trace::footprint::Footprint;
use plan::AggregateExpr;
use repr::Row;

/// Ends the dataflow when the values of one list exceed `bytes_max`. Each row has a value for each aggregate.
pub fn limit_lists<'s>(
    rows: KeyedRows<'s>,
    aggregates: &[AggregateExpr],
    bytes_max: usize,
    footprint: &Footprint,
) -> KeyedRows<'s> {
    let keeps_all = |i: &usize| aggregates[*i].func.collects() && !aggregates[*i].distinct;
    let lists = (0..aggregates.len()).filter(keeps_all);
    let votes: Vec<Vote> = lists
        .map(|aggregate| Vote {
            aggregate,
            ..Vote::default()
        })
        .collect();
    if votes.is_empty() {
        return rows;
    }
    let limited = |edge: Edge<'s>| {
        let (footprint, mut votes) = (footprint.clone(), votes.clone());
        edge.transformed(move |updates| {
            for vote in &mut votes {
                updates.iter().for_each(|update| vote.count(update));
                if vote.lead_bytes > bytes_max {
                    footprint.end_early(&plan::agg::too_large());
                }
            }
        })
    };
    rows.into_iter().map(limited).collect()
}

#[derive(Clone, Default)]
struct Vote {
    aggregate: usize,
    candidate: Row,
    lead_bytes: usize,
}

impl Vote {
    fn count(
        &mut self,
        Update {
            key, value, diff, ..
        }: Update<'_>,
    ) {
        let mut values = value.iter();
        values.skip_n(self.aggregate);
        let value = values.take_packed(1);
        if value.starts_with_null() {
            return;
        }
        if self.lead_bytes == 0 {
            self.candidate = key.to_row();
        }
        self.lead_bytes = if diff > WideDiff::ZERO && self.candidate.as_ref() == key {
            self.lead_bytes + value.byte_len()
        } else {
            self.lead_bytes.saturating_sub(value.byte_len())
        };
    }
}
