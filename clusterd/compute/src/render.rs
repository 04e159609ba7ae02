//! Renders the plan of a dataflow as timely operators.
//!
//! Every node becomes a [`Bundle`]: its rows as a stream, or arrangements of them, or both, and the
//! errors met while computing them. Rendering depends on nothing but the plan, so that all workers
//! build the same operators in the same order.

pub mod event_log;
pub mod join;
pub mod meters;
pub mod recursion;
pub mod traces;

use crate::data::error_row;
use crate::data::types::*;
use crate::data::updates::MESSAGE_UPDATES;
use crate::operator::activity::Activity;
use crate::operator::arrange::{Arrangement, arrange, arrange_errors, arrange_keyed, flatten};
use crate::operator::channel::KeyedRows;
use crate::operator::import::{Gate, ImportPort};
use crate::operator::keying::{Keying, by_key, key_rows};
use crate::operator::source::{SourcePort, count_uses, import_below};
use crate::operator::stateless::{constant, map_rows, negate, union};
use crate::operator::subexpressions::shared;
use crate::operator::subscribe::SubscribeSink;
use crate::operator::{delay, flat_map, import, reduce, subscribe, threshold, top_k, window};
use crate::render::event_log::EventLog;
use crate::render::meters::Meters;
use crate::render::traces::{TraceEntry, TraceManager};
use crate::trace::files::DataflowFiles;
use crate::trace::footprint::Footprint;
use crate::trace::registry::TraceRegistry;
use differential_dataflow::operators::arrange::ShutdownButton;
use differential_dataflow::trace::TraceReader;
use fault_injection::Bug;
use plan::lir::{
    Dataflow, Export, ExportKind, IndexImport, KeyValPermutation, Node, SourceImport, WindowPlan,
};
use plan::mir::Id;
use plan::{Mfp, ScalarExpr};
use repr::{Diff, GlobalId, Row, ShardId, SqlError};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use timely::dataflow::operators::CapabilitySet;
use timely::progress::Antichain;
use timely::worker::Worker;

/// A binding with more streams of errors concatenates them. Small views have fewer, and so need no operator for it.
const BINDING_ERROR_STREAMS_MAX: usize = 4;

/// Why a plan cannot be rendered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenderError {
    #[error("the plan reads an arrangement that it does not make")]
    MissingArrangement,
    #[error("the plan reads {0:?}, which is not bound")]
    Unbound(Id),
    #[error("the step of a recursion has an operator that a loop cannot run")]
    NotInLoop,
    #[error("index {0} does not run here")]
    UnknownIndex(GlobalId),
    #[error("index {index} is readable from {since} on, not at {as_of}")]
    IndexNotReadable { index: GlobalId, since: T, as_of: T },
}

/// One node's output.
#[derive(Clone)]
pub struct Bundle<'s> {
    pub rows: Option<Rows<'s>>,
    pub arrangements: Vec<Arrangement<'s>>,
    /// They are concatenated as late as possible, because each operator makes every commit slower.
    pub errs: Vec<Rows<'s>>,
}

impl<'s> Bundle<'s> {
    pub fn from_rows(rows: Rows<'s>, errs: Vec<Rows<'s>>) -> Self {
        Bundle {
            rows: Some(rows),
            arrangements: vec![],
            errs,
        }
    }

    /// The arrangement with exactly this key.
    pub fn arrangement(&self, key: &[ScalarExpr]) -> Option<&Arrangement<'s>> {
        self.arrangements.iter().find(|a| a.split.key == key)
    }
}

/// The state of rendering one dataflow.
pub struct Context<'s> {
    pub scope: ScopeT<'s>,
    pub as_of: T,
    pub footprint: Footprint,
    meters: Meters,
    bindings: BTreeMap<Id, Bundle<'s>>,
    /// Imports that no operator reads yet.
    unread: BTreeMap<GlobalId, SourceImport>,
    uses: BTreeMap<GlobalId, usize>,
    sources: Vec<SourcePort>,
    imports: Vec<ImportPort>,
    /// Whether a temporal filter has been rendered.
    is_temporal: Cell<bool>,
    is_recursive: bool,
    activity: Activity,
    name: String,
    operators: usize,
}

/// What the worker needs to serve an export.
pub enum BuiltExport {
    Index(Box<TraceEntry>),
    Subscribe(SubscribeSink),
}

/// Keeps a dataflow running; dropping it shuts the dataflow down.
pub struct DataflowToken {
    buttons: Vec<ShutdownButton<CapabilitySet<T>>>,
    /// Dataflows whose arrangements this one reads: they must not shut down before it.
    _imported: Vec<Rc<DataflowToken>>,
    footprint: Footprint,
    /// The files of this dataflow, and of all that it imports directly or indirectly.
    files: Vec<Arc<DataflowFiles>>,
}

impl DataflowToken {
    fn new(
        buttons: Vec<ShutdownButton<CapabilitySet<T>>>,
        imported: Vec<Rc<DataflowToken>>,
        footprint: Footprint,
    ) -> DataflowToken {
        let files = imported.iter().flat_map(|token| &token.files);
        let mut files: Vec<_> = files.chain(footprint.files()).cloned().collect();
        files.sort_by_key(Arc::as_ptr);
        files.dedup_by(|a, b| Arc::ptr_eq(a, b));
        DataflowToken {
            buttons,
            _imported: imported,
            footprint,
            files,
        }
    }

    /// An error of the disk that keeps the dataflow from advancing.
    pub fn disk_failure(&self) -> Option<&SqlError> {
        self.files.iter().filter_map(|files| files.failure()).min()
    }
}

impl Drop for DataflowToken {
    fn drop(&mut self) {
        self.footprint.set_dropped();
        for button in &mut self.buttons {
            button.press();
        }
    }
}

/// A running dataflow.
pub struct Built {
    /// The dataflow's number in timely.
    pub index: usize,
    pub sources: Vec<SourcePort>,
    pub imports: Vec<ImportPort>,
    /// Whether it has a temporal filter, and so changes at times at which no input does.
    pub is_temporal: bool,
    pub is_recursive: bool,
    pub exports: Vec<(GlobalId, BuiltExport)>,
    pub token: Rc<DataflowToken>,
    pub footprint: Footprint,
    pub meters: Meters,
}

/// Builds the dataflow's operators on this worker.
///
/// Arrangements of other dataflows are not read until the gate is open.
///
/// # Errors
/// If the plan reads something that does not exist. All workers get the same error.
pub fn build(
    worker: &mut Worker,
    traces: &mut TraceManager,
    dataflow: &Dataflow,
    (as_of, registry): (T, TraceRegistry),
    gate: &Gate,
    activity: &Activity,
    log: &EventLog,
) -> Result<Built, RenderError> {
    traces.check_imports(dataflow, as_of)?;
    let footprint = Footprint::new(is_query(dataflow, as_of), traces.budget(), registry);
    let as_of = footprint.registry().resumed_at().unwrap_or(as_of);
    footprint.build(|| build_in(worker, traces, dataflow, as_of, gate, activity, log))
}

/// Whether the dataflow only answers one query: it is computed at a single time and then read.
fn is_query(dataflow: &Dataflow, as_of: T) -> bool {
    let read = |export: &Export| matches!(export.kind, ExportKind::Index { .. });
    dataflow.until == as_of.checked_add(1) && dataflow.exports.iter().all(read)
}

fn build_in(
    worker: &mut Worker,
    traces: &mut TraceManager,
    dataflow: &Dataflow,
    as_of: T,
    gate: &Gate,
    activity: &Activity,
    log: &EventLog,
) -> Result<Built, RenderError> {
    let meters = Meters::new(worker, log, dataflow);
    let name = format!("Dataflow: {}", dataflow.name);
    let built = worker.dataflow_named::<T, _, _>(&name, |scope| {
        // Only now, or each step of the dataflow as a whole would be logged, too.
        log.attach(scope.worker());
        let mut cx = Context {
            scope,
            as_of,
            footprint: Footprint::building(),
            meters: meters.clone(),
            bindings: BTreeMap::new(),
            unread: dataflow.sources.clone(),
            uses: count_uses(dataflow),
            sources: vec![],
            imports: vec![],
            is_temporal: Cell::new(false),
            is_recursive: false,
            activity: activity.clone(),
            name: dataflow.name.clone(),
            operators: 0,
        };
        let mut buttons = vec![];
        let mut imported = vec![];
        for (id, import) in &dataflow.indexes {
            let entry = traces.get_mut(*id).ok_or(RenderError::UnknownIndex(*id))?;
            imported.push(Rc::clone(&entry.token));
            cx.import_index(import, &mut entry.trace, gate, &mut buttons);
        }
        for (id, node) in &dataflow.objects {
            let bundle = cx.render_binding(node)?;
            cx.bindings.insert(*id, bundle);
        }
        let mut exports = vec![];
        for export in &dataflow.exports {
            exports.push((export.id, cx.export(export, dataflow.until)?));
        }
        let token = Rc::new(DataflowToken::new(buttons, imported, cx.footprint.clone()));
        Ok(Built {
            index: cx.scope.addr().first().copied().unwrap_or_default(),
            sources: cx.sources,
            imports: cx.imports,
            is_temporal: cx.is_temporal.get(),
            is_recursive: cx.is_recursive,
            exports,
            token,
            footprint: cx.footprint,
            meters: cx.meters,
        })
    });
    meters.finish(worker);
    built
}

impl<'s> Context<'s> {
    /// A name for the next operators, unique within the dataflow.
    pub fn operator_name(&mut self, what: &str) -> String {
        self.operators += 1;
        format!("{}: {what} #{}", self.name, self.operators)
    }

    /// The bundle bound to the id. A table's input is created when it is first read.
    fn bound(&mut self, id: Id) -> Result<Bundle<'s>, RenderError> {
        if let Id::Global(global) = id
            && let Some(import) = self.unread.remove(&global)
        {
            let (rows, errs) = self.table_input(import.shard, &import.mfp);
            let rows = self.delayed(rows, &import.mfp);
            self.bind_more(id, Bundle::from_rows(rows, errs));
        }
        self.bindings
            .get(&id)
            .cloned()
            .ok_or(RenderError::Unbound(id))
    }

    /// If the node is a table that nothing else reads: the table's shard, and one MFP that combines
    /// those of import and node.
    pub fn own_import(&mut self, node: &Node) -> Option<(ShardId, Mfp)> {
        let (id, mfp) = import_below(node)?;
        let import = self
            .unread
            .get(&id)
            .filter(|i| self.uses.get(&id) == Some(&1) && i.mfp.temporal.is_empty())?;
        let block = match mfp {
            None => import.mfp.clone(),
            Some(mfp) => after(&import.mfp, mfp),
        };
        let shard = import.shard;
        self.unread.remove(&id);
        Some((shard, block))
    }

    /// An input for a table whose rows are split into key and value on entry.
    pub fn keyed_source(
        &mut self,
        shard: ShardId,
        block: &Mfp,
        split: &KeyValPermutation,
        skip_null_keys: bool,
    ) -> (KeyedRows<'s>, Vec<Rows<'s>>) {
        let keying = Keying::arranged(block, split, skip_null_keys);
        let (mut keyed, errs) = self.keyed_inputs(shard, keying);
        (keyed.remove(0), errs)
    }

    fn table_input(&mut self, shard: ShardId, mfp: &Mfp) -> (Rows<'s>, Vec<Rows<'s>>) {
        let (mut rows, errs) = self.input(shard, Keying::split(&shared(mfp), 0, false));
        (rows.remove(0), errs)
    }

    fn input(&mut self, shard: ShardId, keying: Keying) -> (Vec<Rows<'s>>, Vec<Rows<'s>>) {
        let (port, streams, errs) = SourcePort::new(self.scope, shard, keying, self.as_of);
        self.sources.push(port);
        (streams, Vec::from_iter(errs))
    }

    fn keyed_inputs(
        &mut self,
        shard: ShardId,
        keying: Keying,
    ) -> (Vec<KeyedRows<'s>>, Vec<Rows<'s>>) {
        let (streams, errs) = self.input(shard, keying);
        (by_key(streams), errs)
    }

    fn import_index(
        &mut self,
        import: &IndexImport,
        entry: &mut TraceEntry,
        gate: &Gate,
        buttons: &mut Vec<ShutdownButton<CapabilitySet<T>>>,
    ) {
        let name = self.operator_name(&format!("index on {}", import.on));
        let as_of = Antichain::from_elem(self.as_of);
        let (mut oks, button, port) =
            import::import(&mut entry.oks, &entry.oks_writer, self.scope, &name, gate);
        self.imports.push(port);
        oks.trace.set_logical_compaction(as_of.borrow());
        buttons.push(button);
        let errors = format!("{name} errors");
        let (mut errs, button, port) = import::import(
            &mut entry.errs,
            &entry.errs_writer,
            self.scope,
            &errors,
            gate,
        );
        self.imports.push(port);
        errs.trace.set_logical_compaction(as_of.borrow());
        buttons.push(button);
        let errs = Arrangement {
            split: Rc::clone(&entry.err_split),
            arranged: errs,
            advance: self.as_of,
        };
        // Every worker has all errors of the index: only the first one imports them.
        let lookup: Option<&[Row]> = if self.scope.index() == 0 {
            None
        } else {
            Some(&[])
        };
        let (errs, _) = flatten(
            &errs,
            &Mfp::identity(error_row::ARITY),
            lookup,
            &format!("{name} errors as rows"),
        );
        let arrangement = Arrangement {
            split: Rc::clone(&entry.split),
            arranged: oks,
            advance: self.as_of,
        };
        let bundle = Bundle {
            rows: None,
            arrangements: vec![arrangement],
            errs: vec![errs],
        };
        self.bind_more(Id::Global(import.on), bundle);
    }

    /// Adds other forms of the same collection to its binding.
    fn bind_more(&mut self, id: Id, more: Bundle<'s>) {
        let bundle = match self.bindings.remove(&id) {
            None => more,
            Some(mut bundle) => {
                bundle.rows = bundle.rows.or(more.rows);
                bundle.arrangements.extend(more.arrangements);
                bundle.errs.extend(more.errs);
                bundle
            }
        };
        self.bindings.insert(id, bundle);
    }

    /// Delays changes at future times if the MFP has temporal bounds.
    pub fn delayed(&self, rows: Rows<'s>, mfp: &Mfp) -> Rows<'s> {
        if mfp.temporal.is_empty() {
            rows
        } else {
            self.is_temporal.set(true);
            delay::delay(rows, self.activity.tables_upper(), &self.footprint)
        }
    }

    /// The bundle's rows after applying an MFP; its errors are added to `errs`.
    pub fn rows_through(
        &mut self,
        bundle: &Bundle<'s>,
        mfp: &Mfp,
        what: &str,
        errs: &mut Vec<Rows<'s>>,
    ) -> Result<Rows<'s>, RenderError> {
        let name = self.operator_name(what);
        let (rows, mfp_errs) = match (&bundle.rows, bundle.arrangements.first()) {
            (Some(rows), _) if mfp.is_identity() => return Ok(rows.clone()),
            (Some(rows), _) => map_rows(rows.clone(), mfp, &name),
            (None, Some(arrangement)) => flatten(arrangement, mfp, None, &name),
            (None, None) => return Err(RenderError::MissingArrangement),
        };
        errs.extend(mfp_errs);
        Ok(self.delayed(rows, mfp))
    }

    /// The node's rows as a stream, and its errors.
    fn rows(&mut self, node: &Node) -> Result<(Rows<'s>, Vec<Rows<'s>>), RenderError> {
        let span = self.meters.enter(node, self.scope.worker());
        let (bundle, mfp) = self.render_below_mfp(node)?;
        let mut errs = bundle.errs.clone();
        let rows = match mfp {
            Some(mfp) => self.rows_through(&bundle, &mfp, "mfp", &mut errs)?,
            None => match (&bundle.rows, bundle.arrangements.first()) {
                (Some(rows), _) => rows.clone(),
                (None, Some(arrangement)) => {
                    let identity = Mfp::identity(arrangement.arity());
                    self.rows_through(&bundle, &identity, "read arrangement", &mut errs)?
                }
                (None, None) => return Err(RenderError::MissingArrangement),
            },
        };
        span.output(&rows);
        Ok((rows, errs))
    }

    /// Renders the node without the MFP at its top, and returns that MFP for consumers that
    /// evaluate it themselves.
    fn render_below_mfp(&mut self, node: &Node) -> Result<(Bundle<'s>, Option<Mfp>), RenderError> {
        match node {
            Node::Mfp { input, mfp } => {
                let bundle = if let Node::Window { input, plan } = &**input {
                    let (rows, errs) = self.window(input, plan, Some(mfp))?;
                    Bundle::from_rows(rows, errs)
                } else {
                    self.render(input)?
                };
                Ok((bundle, Some(mfp.clone())))
            }
            other => Ok((self.render(other)?, None)),
        }
    }

    pub fn render(&mut self, node: &Node) -> Result<Bundle<'s>, RenderError> {
        let span = self.meters.enter(node, self.scope.worker());
        let bundle = self.render_operator(node)?;
        bundle.rows.iter().for_each(|rows| span.output(rows));
        Ok(bundle)
    }

    /// A binding has few streams of errors. Otherwise their number could double with each nested binding.
    fn render_binding(&mut self, node: &Node) -> Result<Bundle<'s>, RenderError> {
        let mut bundle = self.render(node)?;
        if bundle.errs.len() > BINDING_ERROR_STREAMS_MAX {
            bundle.errs = vec![union(self.scope, bundle.errs)];
        }
        Ok(bundle)
    }

    fn render_operator(&mut self, node: &Node) -> Result<Bundle<'s>, RenderError> {
        match node {
            Node::Constant { rows } => Ok(self.constant(rows)),
            Node::Get { id } => self.bound(*id),
            Node::GetArrangement {
                id,
                key,
                lookup,
                mfp,
            } => {
                let bundle = self.bound(*id)?;
                let arrangement = bundle
                    .arrangement(key)
                    .ok_or(RenderError::MissingArrangement)?;
                let name = self.operator_name("read arrangement");
                let (rows, errs) = flatten(arrangement, mfp, lookup.as_deref(), &name);
                let rows = self.delayed(rows, mfp);
                Ok(Bundle::from_rows(
                    rows,
                    [bundle.errs, Vec::from_iter(errs)].concat(),
                ))
            }
            Node::Let { id, value, body } => {
                let value = self.render_binding(value)?;
                let shadowed = self.bindings.insert(Id::Local(*id), value);
                let body = self.render(body)?;
                match shadowed {
                    Some(bundle) => self.bindings.insert(Id::Local(*id), bundle),
                    None => self.bindings.remove(&Id::Local(*id)),
                };
                Ok(body)
            }
            Node::Mfp { .. } => {
                let (rows, errs) = self.rows(node)?;
                Ok(Bundle::from_rows(rows, errs))
            }
            Node::FlatMap {
                input,
                func,
                args,
                mfp,
            } => {
                let (rows, mut errs) = self.rows(input)?;
                let name = self.operator_name("table function");
                let (rows, func_errs) = flat_map::flat_map(rows, func, args, mfp, &name);
                errs.push(func_errs);
                let rows = self.delayed(rows, mfp);
                Ok(Bundle::from_rows(rows, errs))
            }
            Node::Join { inputs, plan } => join::render(self, inputs, plan),
            Node::Reduce { input, plan } => {
                let name = self.operator_name("reduce");
                let (keyed, mut errs) = self.keyed(input, plan.input_arity, &name, &|mfp| {
                    reduce::keying(mfp, plan)
                })?;
                let (rows, group_errs) = reduce::reduce(keyed, plan, &self.footprint, &name);
                errs.extend(group_errs);
                let rows = self.delayed(rows, &plan.mfp);
                Ok(Bundle::from_rows(rows, errs))
            }
            Node::TopK { input, plan } if top_k::keeps_all(plan) => {
                let (rows, errs) = self.rows(input)?;
                Ok(Bundle::from_rows(rows, errs))
            }
            Node::TopK { input, plan } => {
                let name = self.operator_name("top-k");
                let (mut keyed, mut errs) =
                    self.keyed(input, plan.arity, &name, &|mfp| top_k::keying(mfp, plan))?;
                let (rows, top_k_errs) =
                    top_k::top_k(keyed.remove(0), plan, &self.footprint, &name);
                errs.push(top_k_errs);
                Ok(Bundle::from_rows(rows, errs))
            }
            Node::Negate { input } => {
                let (rows, errs) = self.rows(input)?;
                Ok(Bundle::from_rows(negate(rows), errs))
            }
            Node::Threshold { input, arity } => {
                let (rows, mut errs) = self.rows(input)?;
                let name = self.operator_name("threshold");
                let (rows, threshold_errs) =
                    threshold::threshold(rows, *arity, &self.footprint, &name);
                errs.push(threshold_errs);
                Ok(Bundle::from_rows(rows, errs))
            }
            Node::Union { inputs } => {
                let (mut rows, mut errs) = (vec![], vec![]);
                for input in inputs {
                    let (input_rows, input_errs) = self.rows(input)?;
                    rows.push(input_rows);
                    errs.extend(input_errs);
                }
                Ok(Bundle::from_rows(union(self.scope, rows), errs))
            }
            Node::Recursive { id, step, limit } => {
                self.is_recursive = true;
                recursion::render(self, *id, step, *limit)
            }
            Node::ArrangeBy { input, keys, arity } => self.arrange_by(input, keys, *arity),
            Node::Window { input, plan } => {
                let (rows, errs) = self.window(input, plan, None)?;
                Ok(Bundle::from_rows(rows, errs))
            }
        }
    }

    /// The rows of a Window node, and its errors. Rows that the MFP `above` drops may be missing,
    /// so the caller has to apply it.
    fn window(
        &mut self,
        input: &Node,
        plan: &WindowPlan,
        above: Option<&Mfp>,
    ) -> Result<(Rows<'s>, Vec<Rows<'s>>), RenderError> {
        let span = self.meters.enter_consumer(input, self.scope.worker());
        let name = self.operator_name("window");
        let (mut keyed, mut errs) =
            self.keyed(input, plan.arity, &name, &|mfp| window::keying(mfp, plan))?;
        let (rows, window_errs) =
            window::window(keyed.remove(0), plan, above, &self.footprint, &name);
        errs.push(window_errs);
        span.output(&rows);
        Ok((rows, errs))
    }

    /// The inputs of an operator that groups the node's rows, and the errors. The MFP at the node's top
    /// is fused with the keys, and a table that nothing else reads is evaluated on entry.
    fn keyed(
        &mut self,
        node: &Node,
        arity: usize,
        name: &str,
        keying: &dyn Fn(&Mfp) -> Keying,
    ) -> Result<(Vec<KeyedRows<'s>>, Vec<Rows<'s>>), RenderError> {
        if let Some((shard, mfp)) = self.own_import(node) {
            return Ok(self.keyed_inputs(shard, keying(&mfp)));
        }
        let (rows, mfp, mut errs) = self.rows_and_mfp(node, arity)?;
        let (keyed, key_errs) = key_rows(rows, keying(&mfp), name);
        errs.extend(key_errs);
        Ok((keyed, errs))
    }

    /// The node's rows before the MFP at its top, and that MFP, unless it has to be an operator of
    /// its own.
    fn rows_and_mfp(
        &mut self,
        node: &Node,
        arity: usize,
    ) -> Result<(Rows<'s>, Mfp, Vec<Rows<'s>>), RenderError> {
        if let Node::Mfp { mfp, .. } = node
            && mfp.temporal.is_empty()
        {
            let (bundle, _) = self.render_below_mfp(node)?;
            let mut errs = bundle.errs.clone();
            return Ok(match bundle.rows {
                Some(rows) => (rows, mfp.clone(), errs),
                None => (
                    self.rows_through(&bundle, mfp, "mfp", &mut errs)?,
                    Mfp::identity(arity),
                    errs,
                ),
            });
        }
        let (rows, errs) = self.rows(node)?;
        Ok((rows, Mfp::identity(arity), errs))
    }

    fn arrange_by(
        &mut self,
        input: &Node,
        keys: &[Vec<ScalarExpr>],
        arity: usize,
    ) -> Result<Bundle<'s>, RenderError> {
        if let [key] = keys
            && let Some((shard, block)) = self.own_import(input)
        {
            let name = self.operator_name("arrangement");
            let split = KeyValPermutation::new(key, arity);
            let (keyed, errs) = self.keyed_source(shard, &block, &split, false);
            let arranged = arrange_keyed(keyed, &self.footprint, &name);
            let arrangement = Arrangement {
                split: Rc::new(split),
                arranged,
                advance: 0,
            };
            return Ok(Bundle {
                rows: None,
                arrangements: vec![arrangement],
                errs,
            });
        }
        let mut bundle = self.render(input)?;
        let mut errs = vec![];
        for key in keys {
            if bundle.arrangement(key).is_some() {
                continue;
            }
            let rows =
                self.rows_through(&bundle, &Mfp::identity(arity), "rows to arrange", &mut errs)?;
            let name = self.operator_name("arrangement");
            let (arrangement, key_errs) = arrange(rows, key, arity, &self.footprint, &name);
            errs.extend(key_errs);
            bundle.arrangements.push(arrangement);
        }
        bundle.errs.extend(errs);
        Ok(bundle)
    }

    /// Literal rows, emitted by the first worker only.
    fn constant(&mut self, rows: &Result<Vec<(Row, Diff)>, SqlError>) -> Bundle<'s> {
        let is_restored = self.footprint.registry().resumed_at().is_some()
            && !Bug::ResumeRepeatsConstants.is_active();
        let is_sender = self.scope.index() == 0 && !is_restored;
        let stream = |rows: &[(Row, Diff)]| {
            let message = |rows: &[(Row, Diff)]| {
                let mut updates = Updates::default();
                for (row, diff) in rows {
                    updates.push_row(row.as_ref(), self.as_of, (*diff).into());
                }
                updates
            };
            constant(
                self.scope,
                rows.chunks(MESSAGE_UPDATES)
                    .filter(|_| is_sender)
                    .map(message)
                    .collect(),
            )
        };
        match rows {
            Ok(rows) => Bundle::from_rows(stream(rows), vec![]),
            Err(error) => {
                Bundle::from_rows(stream(&[]), vec![stream(&[(error_row::to_row(error), 1)])])
            }
        }
    }

    fn export(&mut self, export: &Export, until: Option<T>) -> Result<BuiltExport, RenderError> {
        match &export.kind {
            ExportKind::Index { key, types } => {
                let name = self.operator_name(&format!("export {}", export.id));
                let from = Node::Get { id: export.from };
                let bundle = self.arrange_by(&from, std::slice::from_ref(key), types.len())?;
                let arrangement = bundle
                    .arrangement(key)
                    .ok_or(RenderError::MissingArrangement)?
                    .clone();
                let errs = arrange_errors(self.scope, bundle.errs, &self.footprint, &name);
                let oks = arrangement.arranged.trace;
                let imported = self.imports.iter().find_map(|port| port.writer_of(&oks));
                Ok(BuiltExport::Index(Box::new(TraceEntry::new(
                    arrangement.split,
                    (oks, imported.unwrap_or(&self.activity).clone()),
                    (errs.trace, self.activity.clone()),
                ))))
            }
            ExportKind::Subscribe {
                types,
                with_snapshot,
            } => {
                let bundle = self.bound(export.from)?;
                let mut errs = bundle.errs.clone();
                let rows = self.rows_through(
                    &bundle,
                    &Mfp::identity(types.len()),
                    "rows to subscribe to",
                    &mut errs,
                )?;
                let name = self.operator_name(&format!("subscribe {}", export.id));
                let errs = union(self.scope, errs);
                Ok(BuiltExport::Subscribe(subscribe::sink(
                    rows,
                    errs,
                    export.id,
                    self.as_of,
                    until,
                    *with_snapshot,
                    &name,
                )))
            }
        }
    }
}

/// Combines two MFPs; the second one reads the output of the first.
fn after(first: &Mfp, second: &Mfp) -> Mfp {
    let arity = first.input_arity + first.expressions.len();
    let columns = first.projection.len();
    // The second MFP's input columns are the first one's output; its mapped columns follow those of
    // the first.
    let map = |c: usize| {
        if c < columns {
            first.projection[c]
        } else {
            arity + (c - columns)
        }
    };
    let moved = |expr: &ScalarExpr| {
        let mut expr = expr.clone();
        expr.permute(&map);
        expr
    };
    let mut predicates = first.predicates.clone();
    predicates.extend(
        second
            .predicates
            .iter()
            .map(|(n, p)| (n.saturating_sub(columns) + arity, moved(p))),
    );
    Mfp {
        input_arity: first.input_arity,
        expressions: first
            .expressions
            .iter()
            .cloned()
            .chain(second.expressions.iter().map(&moved))
            .collect(),
        predicates,
        projection: second.projection.iter().map(|c| map(*c)).collect(),
        temporal: vec![],
    }
}
