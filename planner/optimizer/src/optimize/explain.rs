//! The EXPLAIN output of optimized queries.

use crate::access::catalog::OptimizerCatalog;
use crate::access::lookup::{KeyColumn, LookupKeys};
use crate::optimize::dataflow::{implemented, rewritten};
use crate::optimize::select::{SelectExec, SelectPath};
use crate::transform::Zone;
use crate::transform::inline_views::{KeepViews, inline_views};
use crate::transform::pipeline::optimize_while;
use plan::explain::{Names, PlanText, explain_mir, explain_node, explain_scalars};
use plan::lir::Node;
use plan::mir::Id;
use plan::{Finishing, Mfp, Mir, ScalarExpr};
use repr::{ClusterId, GlobalId, SqlError};

/// The logical plan after all rewrites, with the implementation of its joins. `maintained` is
/// the time zone of a dataflow that maintains the result; a one-shot query has none.
///
/// # Errors
/// If a view's definition cannot be planned.
pub fn explain_optimized(
    mir: Mir,
    finishing: Option<&Finishing>,
    maintained: Option<Zone>,
    catalog: &dyn OptimizerCatalog,
    cluster: ClusterId,
    names: &dyn Names,
) -> Result<String, SqlError> {
    let (mir, _) = inline_views(mir, catalog, KeepViews::Everything { cluster })?;
    let mir = match maintained {
        Some(zone) => rewritten(mir, zone, catalog)?.mir,
        None => optimize_while(mir, || catalog.check())?,
    };
    let mir = implemented(mir, catalog, cluster, maintained.is_some())?;
    let plan = explain_mir(&mir, names);
    Ok(with_finishing(&plan, finishing, mir.arity(), ""))
}

/// How the query is executed.
pub fn explain_physical(exec: &SelectExec, names: &dyn Names) -> String {
    let notes = Notes {
        finishing: "",
        path: "",
        operator: &|_| String::new(),
    };
    explain_annotated(exec, names, &notes)
}

/// Annotations to append to lines of a query's physical plan.
pub struct Notes<'a> {
    pub finishing: &'a str,
    /// For the line that says where the rows come from.
    pub path: &'a str,
    /// By the numbers of [`plan::numbering`].
    pub operator: &'a dyn Fn(usize) -> String,
}

/// [`explain_physical`] with notes.
pub fn explain_annotated(exec: &SelectExec, names: &dyn Names, notes: &Notes<'_>) -> String {
    let object = |id: GlobalId| names.object(id).unwrap_or_else(|| id.to_string());
    let (text, arity) = match &exec.path {
        SelectPath::Constant { rows } => {
            let arity = rows
                .as_ref()
                .ok()
                .and_then(|rows| rows.first())
                .map(|(row, _)| row.arity());
            let node = Node::Constant { rows: rows.clone() };
            (
                explain_node(&node, names),
                arity.unwrap_or(exec.finishing.project.len()),
            )
        }
        SelectPath::Batch { mir, .. } => {
            let body = PlanText::of_mir(mir, names).annotated(notes.operator);
            (headed("Run once", &body), mir.arity())
        }
        SelectPath::Lookup {
            table,
            space,
            keys,
            mfp,
            ..
        } => {
            let (name, keys) = (object(*table), keys_text(keys));
            let head = format!("Table lookup {name} constraint={space} keys={keys}");
            (read(&head, *table, mfp, names), mfp.output_arity())
        }
        SelectPath::Peek {
            export,
            on,
            keys,
            mfp,
            ..
        } => {
            let keys = keys_text(keys);
            let via = if export == on {
                String::new()
            } else {
                format!(" through {}", object(*export))
            };
            let head = format!("Peek {}{via} keys={keys}", object(*on));
            (read(&head, *on, mfp, names), mfp.output_arity())
        }
        SelectPath::Dataflow {
            dataflow,
            lookups,
            arity,
            ..
        } => {
            let mut body = PlanText::of_dataflow(dataflow, names).annotated(notes.operator);
            for (n, keys) in lookups.iter().enumerate() {
                body += &format!("Lookup {n} keys={}\n", keys_text(keys));
            }
            (headed("Temporary dataflow", &body), *arity)
        }
    };
    let text = text.replacen('\n', &format!("{}\n", notes.path), 1);
    with_finishing(&text, Some(&exec.finishing), arity, notes.finishing)
}

fn headed(head: &str, body: &str) -> String {
    format!("{head}\n{}", indented(body))
}

/// A read of a relation through a block.
fn read(head: &str, on: GlobalId, mfp: &Mfp, names: &dyn Names) -> String {
    if mfp.is_identity() {
        return format!("{head}\n");
    }
    let node = Node::Mfp {
        input: Box::new(Node::Get { id: Id::Global(on) }),
        mfp: mfp.clone(),
    };
    headed(head, &explain_node(&node, names))
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("  {line}\n")).collect()
}

fn with_finishing(plan: &str, finishing: Option<&Finishing>, arity: usize, note: &str) -> String {
    match finishing {
        Some(finishing) if !finishing.is_trivial(arity) => {
            headed(&(finishing_text(finishing) + note), plan)
        }
        Some(_) | None => plan.to_owned(),
    }
}

fn finishing_text(finishing: &Finishing) -> String {
    let mut text = "Finish".to_owned();
    if !finishing.order_by.is_empty() {
        let terms: Vec<String> = finishing
            .order_by
            .iter()
            .map(|o| {
                let direction = if o.desc { "desc" } else { "asc" };
                let nulls = if o.nulls_last {
                    "nulls_last"
                } else {
                    "nulls_first"
                };
                format!("#{} {direction} {nulls}", o.column)
            })
            .collect();
        text += &format!(" order_by=[{}]", terms.join(", "));
    }
    if let Some(limit) = finishing.limit {
        text += &format!(" limit={limit}");
    }
    if finishing.offset > 0 {
        text += &format!(" offset={}", finishing.offset);
    }
    let outputs: Vec<String> = finishing.project.iter().map(|c| format!("#{c}")).collect();
    text + &format!(" output=[{}]", outputs.join(", "))
}

/// At most this many keys are printed.
const KEYS_SHOWN_MAX: usize = 10;

fn keys_text(keys: &LookupKeys) -> String {
    match keys {
        LookupKeys::Product { columns, .. } => {
            let columns: Vec<String> = columns.iter().map(column_text).collect();
            format!("({})", columns.join(", "))
        }
        LookupKeys::Tuples { tuples, .. } => {
            let shown = tuples.iter().take(KEYS_SHOWN_MAX).map(|tuple| {
                let exprs: Vec<ScalarExpr> = tuple.iter().map(|key| key.expr.clone()).collect();
                format!("({})", explain_scalars(&exprs))
            });
            let mut texts: Vec<String> = shown.collect();
            if tuples.len() > KEYS_SHOWN_MAX {
                texts.push(format!("... {} more", tuples.len() - KEYS_SHOWN_MAX));
            }
            texts.join(", ")
        }
    }
}

fn column_text(column: &KeyColumn) -> String {
    match column {
        KeyColumn::AnyElement(array) => {
            format!("any {}", explain_scalars(std::slice::from_ref(array)))
        }
        KeyColumn::OneOf(values) => {
            let shown: Vec<ScalarExpr> = values
                .iter()
                .take(KEYS_SHOWN_MAX)
                .map(|key| key.expr.clone())
                .collect();
            let text = explain_scalars(&shown);
            match values.len() {
                1 => text,
                n if n > KEYS_SHOWN_MAX => {
                    format!("one of {text}, ... {} more", n - KEYS_SHOWN_MAX)
                }
                _ => format!("one of {text}"),
            }
        }
    }
}
