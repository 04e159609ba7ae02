//! Arrangements: rows split into key and value, sorted and shared.

use super::merging::{Mergeable, merge, new_spine};
use crate::data::error_row;
use crate::data::key::Key;
use crate::data::types::*;
use crate::operator::channel::{self, Edge, KeyedRows};
use crate::operator::inbox::Inbox;
use crate::operator::keying::{Keying, key_rows};
use crate::operator::message_time::MessageTime;
use crate::operator::outputs::Changes;
use crate::operator::pieces::{BYTES_PER_ROW, ROWS_PER_PIECE, in_pieces};
use crate::operator::row_mfp::{ApplyToUpdate, RowMfp};
use crate::operator::stateless::union;
use crate::pace::{SchedulerHandle, Slice, Stall};
use crate::trace::batcher::Batcher;
use crate::trace::chunks::{Chunks, Selection};
use crate::trace::exert::Urgency;
use crate::trace::footprint::Footprint;
use crate::trace::registry::TraceProgress;
use crate::trace::resources::Resources;
use crate::trace::{BatchSpan, RowArranged, RowBatch, RowSpine, TraceBatch};
use differential_dataflow::operators::arrange::agent::trace_box::TraceBox;
use differential_dataflow::operators::arrange::{Arranged, TraceAgent, TraceWriter};
use differential_dataflow::trace::{Cursor, Navigable};
use plan::lir::KeyValPermutation;
use plan::{Mfp, ScalarExpr};
use repr::{Row, RowPacker, RowRef};
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use timely::dataflow::operators::Capability;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::progress::Stamp;

/// An arrangement available to operators of the dataflow.
#[derive(Clone)]
pub struct Arrangement<'s> {
    pub split: Rc<KeyValPermutation>,
    pub arranged: RowArranged<'s>,
    /// Earlier times are advanced to this one. For imported arrangements, which keep their own
    /// history, it is the dataflow's `as_of`.
    pub advance: T,
}

impl<'s> Arrangement<'s> {
    pub fn arity(&self) -> usize {
        self.split.permutation.len()
    }

    /// Compiles an MFP over the arranged rows for (key, value).
    pub fn compile(&self, mfp: &Mfp) -> RowMfp {
        let split = &self.split;
        RowMfp::permuted(mfp, &[split.key.len(), split.value.len()], &|c| {
            split.permutation[c]
        })
    }
}

/// Splits every row of a collection.
pub fn split_rows<'s>(
    rows: Rows<'s>,
    split: &KeyValPermutation,
    skip_null_keys: bool,
    name: &str,
) -> (KeyedRows<'s>, Option<Rows<'s>>) {
    let (keys, arity) = (split.key.len(), split.permutation.len());
    if split
        .key
        .iter()
        .map(ScalarExpr::as_column)
        .eq((0..keys).map(Some))
        && split.value.iter().copied().eq(keys..arity)
    {
        return (
            vec![Edge::by_key(rows).keyed_by_prefix(keys, skip_null_keys)],
            None,
        );
    }
    let keying = Keying::arranged(&Mfp::identity(arity), split, skip_null_keys);
    let (mut keyed, errs) = key_rows(rows, keying, name);
    (keyed.remove(0), errs)
}

/// Sends every key to the worker that owns it, and arranges it there.
pub fn arrange_keyed<'s>(
    keyed: KeyedRows<'s>,
    footprint: &Footprint,
    name: &str,
) -> RowArranged<'s> {
    arrange_edges(keyed, false, footprint, name)
}

fn arrange_edges<'s>(
    keyed: KeyedRows<'s>,
    stays_in_memory: bool,
    footprint: &Footprint,
    name: &str,
) -> RowArranged<'s> {
    let scope = keyed[0].scope();
    let mut builder = OperatorBuilder::new(format!("Arrange {name}"), scope);
    let info = builder.operator_info();
    let mut input = channel::new_input(&mut builder, keyed);
    let (mut output, stream) = builder.new_output();

    let activator = scope.activator_for(Rc::clone(&info.address));
    let scheduler = SchedulerHandle::new(&info.address, activator);
    let merges = scheduler.background();
    let resources = if stays_in_memory {
        Resources::in_memory(footprint)
    } else {
        Resources::new(footprint, scope, &info.address)
    };
    let spine = new_spine(scope, &info.address, &resources);
    let (reader, mut writer) = TraceAgent::new(spine, info, None);
    let trace = Rc::downgrade(&reader.trace_box_unstable());
    let weak = trace.clone();
    let (progress, restored) = resources
        .register_trace(move || Some(weak.upgrade()?.borrow().trace().batches_with_updates()));
    restored
        .into_iter()
        .for_each(|batch| writer.insert(batch.into(), Stamp::from_elem(0)));
    let start = footprint.registry().resumed_at().map_or(0, |time| time + 1);
    let mut arranging = Arranging {
        inbox: Inbox::default(),
        batcher: Batcher::new(&resources),
        trace,
        writer,
        progress,
        upper: Some(start),
        held: None,
    };
    arranging.skip_to_upper();
    builder.build_reschedule(move |_| {
        move |frontiers| {
            arranging.inbox.receive(&mut input);
            let frontier = frontiers[0].frontier().first().map(|time| start.max(*time));

            let mut slice = scheduler.begin();
            let is_behind = arranging.resume_work(frontier, &mut slice, |capability, batch| {
                output
                    .activate()
                    .give(capability, &mut vec![BatchSpan::from(batch)]);
            });
            scheduler.end(is_behind);
            merge(&mut arranging, &merges, is_behind);
            arranging
                .batcher
                .account_memory(arranging.inbox.heap_bytes());
            // A trace whose input has ended still needs its operator to leave memory, or to return.
            resources.may_move_state() && arranging.trace.strong_count() > 0
        }
    });
    Arranged {
        stream,
        trace: reader,
    }
}

/// Turns updates into the batches of a trace.
struct Arranging {
    inbox: Inbox<Updates>,
    batcher: Batcher,
    trace: Weak<RefCell<TraceBox<RowSpine>>>,
    writer: TraceWriter<RowSpine>,
    progress: TraceProgress,
    /// The upper of the last batch, or of the one under construction. None: it is the last.
    upper: Option<T>,
    /// The capability for the earliest waiting update.
    held: Option<Capability<T>>,
}

impl Arranging {
    /// Extends the trace to `upper`, before which no update waits.
    fn skip_to_upper(&mut self) {
        self.batcher.skip_to(self.upper);
        self.writer.seal(self.upper.into_iter().collect());
    }

    /// Does the work that downstream operators wait for, within the slice; returns whether there is
    /// more.
    fn resume_work(
        &mut self,
        frontier: Option<T>,
        slice: &mut Slice<'_>,
        mut send: impl FnMut(&Capability<T>, TraceBatch),
    ) -> bool {
        while !self.inbox.is_empty() && slice.may_continue() {
            if let Some((capability, updates)) = self.inbox.next() {
                if self
                    .held
                    .as_ref()
                    .is_none_or(|h| capability.time() < h.time())
                {
                    self.held = Some(capability.retain(0));
                }
                self.batcher.append(updates);
            }
        }
        while self.batcher.is_sealing() || self.upper != frontier {
            if !self.batcher.is_sealing() {
                self.upper = frontier;
                let has_passed = |held: &Capability<T>| frontier.is_none_or(|f| *held.time() < f);
                if !self.held.as_ref().is_some_and(has_passed) {
                    self.skip_to_upper();
                    break;
                }
                self.batcher.seal(frontier);
            }
            let batch = match self.batcher.resume_work(slice) {
                Ok(batch) => batch,
                Err(stall) => return stall == Stall::OutOfTime || !self.inbox.is_empty(),
            };
            let capability = self.held.as_mut().expect("held while updates wait");
            let time = *capability.time();
            self.writer
                .insert(batch.clone().into(), Stamp::from_elem(time));
            send(capability, batch);
            match self.batcher.earliest() {
                Some(time) => capability.downgrade(&time),
                None => self.held = None,
            }
        }
        self.progress.advance_to(self.upper);
        !self.inbox.is_empty() || self.batcher.tidy(slice).is_err()
    }
}

impl Mergeable for Arranging {
    fn urgency(&self) -> Urgency {
        let trace = self.trace.upgrade();
        trace.map_or(Urgency::Never, |trace| trace.borrow().trace().urgency())
    }

    fn exert(&mut self) {
        self.writer.exert();
    }
}

/// Arranges a collection by a key; also returns errors of the key expressions.
pub fn arrange<'s>(
    rows: Rows<'s>,
    key: &[ScalarExpr],
    arity: usize,
    footprint: &Footprint,
    name: &str,
) -> (Arrangement<'s>, Option<Rows<'s>>) {
    let split = KeyValPermutation::new(key, arity);
    let (keyed, errs) = split_rows(rows, &split, false, name);
    let arranged = arrange_keyed(keyed, footprint, name);
    (
        Arrangement {
            split: Rc::new(split),
            arranged,
            advance: 0,
        },
        errs,
    )
}

/// Arranges all errors on every worker, so that a lookup of one key on one worker finds them. The key
/// is the error, and the value is empty.
pub fn arrange_errors<'s>(
    scope: ScopeT<'s>,
    mut errs: Vec<Rows<'s>>,
    footprint: &Footprint,
    name: &str,
) -> RowArranged<'s> {
    if errs.is_empty() || scope.peers() > 1 {
        errs = vec![union(scope, errs)];
    }
    let edges = errs
        .iter()
        .flat_map(|errs| (0..scope.peers()).map(|worker| Edge::to_worker(errs.clone(), worker)));
    let keyed = edges.map(|edge| edge.keyed_by_prefix(error_row::ARITY, false));
    arrange_edges(keyed.collect(), true, footprint, &format!("{name} errors"))
}

/// Applies an MFP to the arranged rows and returns them as a collection; with `lookup`, only rows
/// with these keys.
pub fn flatten<'s>(
    arrangement: &Arrangement<'s>,
    mfp: &Mfp,
    lookup: Option<&[Row]>,
    name: &str,
) -> (Rows<'s>, Option<Rows<'s>>) {
    let mut flattening = Flattening {
        mfp: arrangement.compile(mfp),
        advance: arrangement.advance,
        lookup: lookup.map(|keys| {
            let mut scratch = vec![];
            let keys = keys.iter().map(|key| Key::new(key.as_ref(), &mut scratch));
            let mut keys: Vec<Key> = keys.collect();
            keys.sort();
            keys.dedup();
            keys.into()
        }),
    };
    let lookup = flattening.lookup.clone();
    let begin = move |spans: Vec<BatchSpan>, resources: &Resources| {
        let batches = spans.into_iter().filter_map(|span| span.inner).collect();
        let selection = || lookup.clone().map_or(Selection::All, Selection::Keys);
        Reading::new(Chunks::new(batches, selection, resources))
    };
    let stream = arrangement.arranged.stream.clone();
    let can_fail = flattening.mfp.can_fail();
    let (rows, errs) = in_pieces(stream, name, begin, move |reading, out| {
        reading.resume_work(&mut flattening, out)
    });
    (rows, can_fail.then_some(errs))
}

/// How arranged rows are transformed.
struct Flattening {
    mfp: RowMfp,
    advance: T,
    /// Sorted, because a cursor only moves forward.
    lookup: Option<Arc<[Key]>>,
}

/// Batches that are being read.
struct Reading {
    chunks: Chunks,
    /// The rest of the current chunk.
    batches: std::vec::IntoIter<RowBatch>,
    current: Option<(RowBatch, <RowBatch as Navigable>::Cursor)>,
    /// Whether the cursor's current key is to be read.
    is_wanted: bool,
    /// The columns of that key, if it is to be read.
    key: RowPacker,
    /// For lookups: keys already searched for in the current batch.
    looked_up: usize,
}

impl Reading {
    fn new(chunks: Chunks) -> Reading {
        Reading {
            chunks,
            batches: vec![].into_iter(),
            current: None,
            is_wanted: false,
            key: RowPacker::new(),
            looked_up: 0,
        }
    }

    /// Reads a piece; returns the cost in rows, or None if nothing was left.
    fn resume_work(
        &mut self,
        flattening: &mut Flattening,
        out: &mut Changes,
    ) -> Result<Option<usize>, Stall> {
        if self.current.is_none() {
            if self.batches.len() == 0 {
                self.batches = self.chunks.next_chunk()?.unwrap_or_default().into_iter();
            }
            (self.is_wanted, self.looked_up) = (flattening.lookup.is_none(), 0);
            self.current = self.batches.next().map(|batch| {
                let cursor = batch.cursor();
                if let Some(key) = cursor.get_key(&batch).filter(|_| self.is_wanted) {
                    key.decode(&mut self.key);
                }
                (batch, cursor)
            });
        }
        let Some((batch, cursor)) = &mut self.current else {
            return Ok(None);
        };
        let mut left = ROWS_PER_PIECE;
        while left > 0 && !out.ends_piece() {
            if self.is_wanted && cursor.val_valid(batch) {
                let key = self.key.as_row_ref();
                left = left.saturating_sub(flatten_value(key, cursor, batch, flattening, out));
                continue;
            }
            left -= 1;
            let is_over = match &flattening.lookup {
                None => {
                    cursor.step_key(batch);
                    !cursor.key_valid(batch)
                }
                Some(keys) => match keys.get(self.looked_up) {
                    None => true,
                    Some(key) => {
                        self.looked_up += 1;
                        cursor.seek_key(batch, key.as_ref());
                        self.is_wanted = cursor.get_key(batch) == Some(key.as_ref());
                        false
                    }
                },
            };
            if is_over {
                self.current = None;
                break;
            }
            if self.is_wanted {
                cursor.key(batch).decode(&mut self.key);
            }
        }
        Ok(Some(ROWS_PER_PIECE - left))
    }
}

/// Reads the cursor's value and steps to the next one; returns the cost.
fn flatten_value(
    key: RowRef<'_>,
    cursor: &mut <RowBatch as Navigable>::Cursor,
    batch: &RowBatch,
    flattening: &mut Flattening,
    out: &mut Changes,
) -> usize {
    let Flattening { mfp, advance, .. } = flattening;
    let (parts, before) = ([key, cursor.val(batch)], out.oks.byte_len());
    // Differences at times that are advanced to the same one are added up, so that all history
    // before `advance` costs one evaluation.
    let mut advanced = WideDiff::ZERO;
    cursor.map_times(batch, |time, diff| {
        if *time <= *advance {
            advanced += *diff;
        }
    });
    if advanced != WideDiff::ZERO {
        mfp.apply(&parts, *advance, advanced, out);
    }
    cursor.map_times(batch, |time, diff| {
        if *time > *advance {
            mfp.apply(&parts, *time, *diff, out);
        }
    });
    cursor.step_val(batch);
    1 + (out.oks.byte_len() - before) / BYTES_PER_ROW
}
