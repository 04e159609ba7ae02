//! EXPLAIN RAW PLAN: the HIR as indented text, one operator per line, as the other stages are
//! printed.
//!
//! A column of the operator's own input is `#2{name}`; `#^2{name}` is one of the row of the
//! enclosing query, with one `^` for each query between. Subqueries are numbered and printed under
//! the operator that holds them.

use crate::hir::{ColumnRef, Hir, HirScalar, JoinKind};
use plan::explain::{
    Names, aggregate_call_text, call_text, literal_text, table_func_name, unmaterializable_text,
    window_call_text, window_text,
};
use plan::mir::ColumnOrder;
use plan::window::Frame;
use repr::GlobalId;
use std::fmt::Write;

/// The text of a query before its subqueries become joins.
pub fn explain_hir(hir: &Hir, names: &dyn Names) -> String {
    let mut printer = Printer {
        names,
        out: String::new(),
        depth: 0,
        subqueries: 0,
    };
    printer.relation(hir, &mut vec![]);
    printer.out
}

/// The names of columns, where they are known.
type Columns = Vec<Option<String>>;

/// The columns of enclosing rows, the outermost first.
type Outer = Vec<Columns>;

struct Printer<'a> {
    names: &'a dyn Names,
    out: String,
    depth: usize,
    subqueries: usize,
}

impl Printer<'_> {
    fn line(&mut self, text: &str) {
        let indent = self.depth * 2;
        writeln!(self.out, "{:indent$}{text}", "").expect("strings take all text");
    }

    fn object(&self, id: GlobalId) -> String {
        self.names.object(id).unwrap_or_else(|| id.to_string())
    }

    fn relation(&mut self, hir: &Hir, outer: &mut Outer) {
        // The columns that this operator's scalars are over.
        let columns = match hir {
            Hir::Join { .. } => self.columns(hir),
            _ => (hir.children().first()).map_or(vec![], |(input, _)| self.columns(input)),
        };
        outer.push(columns);
        let mut subqueries = vec![];
        let text = self.operator(hir, outer, &mut subqueries);
        self.line(&text);
        self.depth += 1;
        for (number, query) in subqueries {
            self.line(&format!("subquery {number} ="));
            self.depth += 1;
            self.relation(query, outer);
            self.depth -= 1;
        }
        outer.pop();
        self.inputs(hir, outer);
        self.depth -= 1;
    }

    fn inputs(&mut self, hir: &Hir, outer: &mut Outer) {
        match hir {
            Hir::Let { id, value, body } => {
                self.line(&format!("cte l{id} ="));
                self.depth += 1;
                self.relation(value, outer);
                self.depth -= 1;
                self.relation(body, outer);
            }
            Hir::Join {
                left,
                right,
                lateral,
                ..
            } => {
                self.relation(left, outer);
                if *lateral {
                    let row = self.columns(left);
                    outer.push(row);
                }
                self.relation(right, outer);
                if *lateral {
                    outer.pop();
                }
            }
            other => {
                for (input, _) in other.children() {
                    self.relation(input, outer);
                }
            }
        }
    }

    fn operator<'h>(
        &mut self,
        hir: &'h Hir,
        outer: &Outer,
        subqueries: &mut Vec<(usize, &'h Hir)>,
    ) -> String {
        let own = outer.last().map_or(&[][..], Vec::as_slice);
        let mut list = |scalars: &'h [HirScalar]| {
            let texts: Vec<String> = scalars
                .iter()
                .map(|s| self.scalar(s, outer, subqueries))
                .collect();
            texts
        };
        match hir {
            Hir::Constant { rows, types } => {
                let row = |row: &repr::Row| {
                    let datums = row
                        .iter()
                        .zip(types)
                        .map(|(datum, ty)| literal_text(&Ok(repr::Row::pack_slice(&[datum])), ty));
                    format!("({})", datums.collect::<Vec<_>>().join(", "))
                };
                let rows: Vec<String> = rows.iter().map(row).collect();
                if rows.is_empty() {
                    "Constant <empty>".to_owned()
                } else {
                    format!("Constant {}", rows.join(", "))
                }
            }
            Hir::Get { id, .. } => format!("Get {}", self.object(*id)),
            Hir::LocalGet { id, .. } => format!("Get l{id}"),
            Hir::Let { .. } => "With".to_owned(),
            Hir::Project { outputs, .. } => {
                let outputs: Vec<String> = outputs.iter().map(|c| column(*c, own)).collect();
                format!("Project ({})", outputs.join(", "))
            }
            Hir::Map { scalars, .. } => format!("Map ({})", list(scalars).join(", ")),
            Hir::FlatMap { func, args, .. } => {
                format!(
                    "FlatMap {}({})",
                    table_func_name(func),
                    list(args).join(", ")
                )
            }
            Hir::Filter { predicates, .. } => {
                format!("Filter {}", list(predicates).join(" and "))
            }
            Hir::Join {
                on, kind, lateral, ..
            } => {
                let kind = match kind {
                    JoinKind::Inner if on.is_empty() => "CrossJoin",
                    JoinKind::Inner => "InnerJoin",
                    JoinKind::Left => "LeftJoin",
                    JoinKind::Right => "RightJoin",
                    JoinKind::Full => "FullJoin",
                };
                let lateral = if *lateral { " lateral" } else { "" };
                if on.is_empty() {
                    format!("{kind}{lateral}")
                } else {
                    format!("{kind}{lateral} on=({})", list(on).join(" and "))
                }
            }
            Hir::Reduce {
                group_key,
                aggregates,
                ..
            } => {
                let mut text = "Reduce".to_owned();
                if !group_key.is_empty() {
                    text += &format!(" group_by=[{}]", list(group_key).join(", "));
                }
                let calls: Vec<String> = aggregates
                    .iter()
                    .map(|a| {
                        let argument = self.scalar(&a.expr, outer, subqueries);
                        aggregate_call_text(&a.func, a.distinct, &argument)
                    })
                    .collect();
                text + &format!(" aggregates=[{}]", calls.join(", "))
            }
            Hir::Distinct { .. } => "Distinct".to_owned(),
            Hir::TopK {
                group_key,
                order_key,
                limit,
                offset,
                ..
            } => {
                let mut text = "TopK".to_owned();
                if !group_key.is_empty() {
                    let key: Vec<String> = group_key.iter().map(|c| column(*c, own)).collect();
                    text += &format!(" group_by=[{}]", key.join(", "));
                }
                if !order_key.is_empty() {
                    text += &format!(" order_by=[{}]", order_text(order_key, own));
                }
                if let Some(limit) = limit {
                    text += &format!(" limit={}", self.scalar(limit, outer, subqueries));
                }
                if let Some(offset) = offset {
                    text += &format!(" offset={}", self.scalar(offset, outer, subqueries));
                }
                text
            }
            Hir::Negate { .. } => "Negate".to_owned(),
            Hir::Threshold { .. } => "Threshold".to_owned(),
            Hir::Barrier { .. } => "Barrier".to_owned(),
            Hir::Union { .. } => "Union".to_owned(),
            Hir::Recursive { id, kind, .. } => format!("Recursive{kind} l{id}"),
            Hir::Working { id, .. } => format!("Get l{id}"),
            Hir::Window {
                partition_key,
                order_key,
                functions,
                ..
            } => window_text(partition_key, order_key, functions, &own.to_vec()),
        }
    }

    fn scalar<'h>(
        &mut self,
        scalar: &'h HirScalar,
        outer: &Outer,
        subqueries: &mut Vec<(usize, &'h Hir)>,
    ) -> String {
        let mut text = |s: &'h HirScalar| self.scalar(s, outer, subqueries);
        match scalar {
            HirScalar::Column(ColumnRef { level, index }) => {
                let row = outer.len().checked_sub(level + 1).map(|row| &outer[row]);
                let column = column(*index, row.map_or(&[][..], Vec::as_slice));
                column.replacen('#', &format!("#{}", "^".repeat(*level)), 1)
            }
            HirScalar::Literal(value, ty) => literal_text(value, ty),
            HirScalar::Param(n, _) => format!("${}", n + 1),
            HirScalar::Unmaterializable(value) => unmaterializable_text(value),
            HirScalar::Call { func, args, ty } => {
                let args: Vec<String> = args.iter().map(text).collect();
                call_text(*func, &args, ty)
            }
            HirScalar::If { cond, then, els } => {
                format!(
                    "case when {} then {} else {} end",
                    text(cond),
                    text(then),
                    text(els)
                )
            }
            HirScalar::Exists(relation) => {
                format!("exists({})", self.subquery(relation, subqueries))
            }
            HirScalar::Subquery(relation, _) => self.subquery(relation, subqueries),
            HirScalar::Aggregate(aggregate) => {
                let argument = text(&aggregate.expr);
                aggregate_call_text(&aggregate.func, aggregate.distinct, &argument)
            }
            HirScalar::TableFunc { func, args, .. } => {
                let args: Vec<String> = args.iter().map(text).collect();
                format!("{}({})", table_func_name(func), args.join(", "))
            }
            HirScalar::Grouping(args) => {
                let args: Vec<String> = args.iter().map(text).collect();
                format!("grouping({})", args.join(", "))
            }
            HirScalar::Window(window) => {
                let args: Vec<String> = window.args.iter().map(text).collect();
                window_call_text(&window.func, &args, &Frame::default())
            }
        }
    }

    fn subquery<'h>(
        &mut self,
        relation: &'h Hir,
        subqueries: &mut Vec<(usize, &'h Hir)>,
    ) -> String {
        self.subqueries += 1;
        subqueries.push((self.subqueries, relation));
        format!("subquery {}", self.subqueries)
    }

    /// The names of a relation's columns: those of the objects that they come from.
    fn columns(&self, hir: &Hir) -> Columns {
        match hir {
            Hir::Get { id, types, .. } => match self.names.columns(*id) {
                Some(names) => names.into_iter().map(Some).collect(),
                None => vec![None; types.len()],
            },
            Hir::Constant { types, .. }
            | Hir::LocalGet { types, .. }
            | Hir::Recursive { types, .. }
            | Hir::Working { types, .. } => vec![None; types.len()],
            Hir::Let { body, .. } => self.columns(body),
            Hir::Project { input, outputs } => {
                let columns = self.columns(input);
                outputs.iter().map(|c| columns[*c].clone()).collect()
            }
            Hir::Map { input, .. } | Hir::FlatMap { input, .. } | Hir::Window { input, .. } => {
                let mut columns = self.columns(input);
                columns.resize(hir.arity(), None);
                columns
            }
            Hir::Join { left, right, .. } => {
                let mut columns = self.columns(left);
                columns.extend(self.columns(right));
                columns
            }
            Hir::Reduce {
                input, group_key, ..
            } => {
                let columns = self.columns(input);
                let key = group_key.iter().map(|e| match e {
                    HirScalar::Column(c) if c.level == 0 => columns[c.index].clone(),
                    _ => None,
                });
                let mut key: Columns = key.collect();
                key.resize(hir.arity(), None);
                key
            }
            Hir::Union { inputs } => self.columns(&inputs[0]),
            Hir::Filter { input, .. }
            | Hir::Distinct { input }
            | Hir::TopK { input, .. }
            | Hir::Negate { input }
            | Hir::Threshold { input }
            | Hir::Barrier { input } => self.columns(input),
        }
    }
}

/// `#3` or `#3{name}`.
fn column(index: usize, columns: &[Option<String>]) -> String {
    match columns.get(index) {
        Some(Some(name)) => format!("#{index}{{{name}}}"),
        Some(None) | None => format!("#{index}"),
    }
}

fn order_text(order: &[ColumnOrder], columns: &[Option<String>]) -> String {
    let term = |term: &ColumnOrder| {
        let direction = if term.desc { "desc" } else { "asc" };
        let nulls = if term.nulls_last {
            "nulls_last"
        } else {
            "nulls_first"
        };
        format!("{} {direction} {nulls}", column(term.column, columns))
    };
    order.iter().map(term).collect::<Vec<_>>().join(", ")
}
