//! Routines that run queries, as parts of dataflows.
//!
//! The interpreter cannot run a query, but it can read a column. So a call becomes a subquery over one
//! row, which gets a column with the result of each query, and the routine reads those columns.
//!
//! A query needs the values that variables have when the routine reaches it. A *prefix* of the routine
//! computes them: a copy that returns at the query, or returns NULL if it passes it by.
//!
//! ```text
//! f(c):  IF c < 0 THEN RETURN 0; END IF;          #0 = c
//!        k := c + 1;                              #1 = prefix(#0): NULL if c < 0, else (true, c + 1)
//!        SELECT v INTO r FROM t WHERE id = k;     #2 = #1.reached, #3 = #1.k
//!        RETURN r * 2;                            #4 = CASE WHEN #2 THEN (SELECT v FROM t WHERE id = #3) END
//!                                                 #5 = f(#0), whose SELECT is r := #4
//! ```
//!
//! That is right if a call reaches each query at most once, and if no handler can catch the query's
//! errors. So queries in loops and in blocks with handlers are refused. The CASE keeps a query that is not
//! reached from raising errors.
//!
//! The rows of a loop are an array. Those of RETURN QUERY stay a relation where the caller allows it, so
//! that a change of one row costs no more than that row.

use super::pure::{self, BodyPlanner, PureRoutine, SetForm, needs_statement, refusal};
use super::{
    Operation, Purpose, Query, ResultUse, StatementSource, ValueType, VariableAccess, WantedRows,
};
use crate::hir::{ColumnRef, Hir, HirAggregate, HirScalar, JoinKind};
use crate::query::expr::subquery::array_of_rows;
use crate::query::expr::variable::read_variable;
use crate::query::expr::{not, record};
use crate::query::function::table_function::table_call;
use crate::query::inline::as_records;
use crate::query::inline::body::over_row;
use crate::query::inline::result::is_null;
use crate::query::{PlannedQuery, QueryContext, as_relation, numbered_field};
use crate::types::coerce::Typed;
use catalog::{Catalog, ItemKind};
use plan::AggregateFunc;
use plan::routine::{Address, FOUND, Instruction, Program, QUERIED, RESULT, ROW_COUNT, Variable};
use repr::error::Result;
use repr::{Datum, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::Statement;

/// Each query has a copy of the body before it.
const QUERIES_MAX: usize = 32;

/// A query of the routine.
pub(super) struct QueryColumn {
    /// The numbers of the instructions and of the expressions before it.
    address: usize,
    expressions: usize,
    /// The prefix's result: true, and the variables that the query reads.
    state: HirScalar,
    /// The fields of that result, as expressions over its column.
    fields: Vec<HirScalar>,
    state_type: SqlType,
    /// The first of its columns: the state, the fields, and then its value unless it is a relation.
    column: usize,
    value: HirScalar,
    ty: SqlType,
    /// Whether `value` is a subquery whose rows the routine returns.
    is_relation: bool,
}

impl QueryColumn {
    pub fn value_mut(&mut self) -> &mut HirScalar {
        &mut self.value
    }

    pub fn reads_view(&self, catalog: &Catalog) -> bool {
        let mut found = false;
        Hir::unit()
            .map(vec![self.value.clone()])
            .visit_all_mut(0, &mut |node, _| {
                if let Hir::Get { id, .. } = node {
                    found |= catalog
                        .item(*id)
                        .is_none_or(|item| matches!(item.kind, ItemKind::View(_)));
                }
            });
        found
    }

    fn is_reached(&self) -> HirScalar {
        if fault_injection::Bug::RoutineQueriesUnguarded.is_active() {
            return HirScalar::bool(true);
        }
        HirScalar::column(self.column + 1)
    }

    /// The number of columns up to the end of its own.
    fn end(&self) -> usize {
        self.column + 1 + self.fields.len() + usize::from(!self.is_relation)
    }
}

impl BodyPlanner<'_> {
    /// Puts the value of an expression that is a query into [`QUERIED`].
    pub(super) fn queried_value(
        &mut self,
        qcx: &mut QueryContext<'_>,
        query: &Query,
    ) -> Result<()> {
        let (rows, ty) = self.plan_query(qcx, query, false)?;
        let row = ty.value(HirScalar::Subquery(
            Box::new(as_relation(rows)?.0),
            ty.ty.clone(),
        ));
        let row = self.add_column(query, row, false)?;
        self.assign(QUERIED, numbered_field(&row, 0)?.expr);
        Ok(())
    }

    /// Does what the session would do with the rows of a statement.
    pub(super) fn queried_rows(
        &mut self,
        qcx: &mut QueryContext<'_>,
        query: &Query,
        result: &ResultUse,
    ) -> Result<()> {
        let is_relation = self.form == SetForm::Relation && self.returns_rows_unobserved();
        let in_order = !is_relation && !matches!(result, ResultUse::Count);
        let (mut rows, ty) = self.plan_query(qcx, query, in_order)?;
        match *result {
            ResultUse::Row { to, rows: wanted } => {
                self.retype(to, Arc::new(ty.clone()))?;
                let (row, is_found) = if wanted == WantedRows::ExactlyOne {
                    rows.limit = Some(bigint(2));
                    let array = self.add_column(query, array_of_rows(qcx, rows)?, false)?;
                    (only_element(qcx, array, &ty.ty)?, HirScalar::bool(true))
                } else {
                    rows.limit = Some(bigint(1));
                    let first = HirScalar::Subquery(Box::new(as_relation(rows)?.0), ty.ty.clone());
                    let first = self.add_column(query, ty.value(first), false)?.expr;
                    let nulls = record(
                        ty.fields()
                            .map(|field| field.value(HirScalar::null(field.ty.clone())))
                            .collect(),
                    )?;
                    (
                        HirScalar::call("coalesce", vec![first.clone(), nulls.expr], ty.ty),
                        not(is_null(first)),
                    )
                };
                self.assign(to, row);
                self.assign(ROW_COUNT, choice(is_found.clone(), bigint(1), bigint(0)));
                self.assign(FOUND, is_found);
            }
            ResultUse::Loop { to } => {
                self.retype(to, Arc::new(ty.clone()))?;
                let array = if is_relation {
                    let value = self
                        .scope()
                        .returned_row(qcx, ty.value(HirScalar::column(0)))?;
                    let hir = as_relation(rows)?.0.map(vec![value]).project(vec![1]);
                    let result = &self.types[RESULT as usize];
                    self.add_column(
                        query,
                        result.value(HirScalar::Subquery(Box::new(hir), result.ty.clone())),
                        true,
                    )?;
                    HirScalar::call("make_array", vec![], ty.ty.array_of())
                } else {
                    let array = self.add_column(query, array_of_rows(qcx, rows)?, false)?;
                    self.assign(ROW_COUNT, cardinality(qcx, array.clone())?);
                    array.expr
                };
                self.assign(QUERIED, array);
                self.emit(Instruction::BeginArray {
                    array: QUERIED,
                    slice: 0,
                });
            }
            _ => {
                let count = Typed::new(count_of(as_relation(rows)?.0), SqlType::Int64);
                let count = self.add_column(query, count, false)?.expr;
                self.assign(FOUND, not(equals(count.clone(), 0)));
                self.assign(ROW_COUNT, count);
            }
        }
        Ok(())
    }

    /// Whether the current instruction begins RETURN QUERY, and no later one asks how many rows that had.
    fn returns_rows_unobserved(&self) -> bool {
        let later = &self.routine.program.instructions[self.at..];
        let mut expressions = later
            .iter()
            .filter_map(|(instruction, _)| match instruction {
                Instruction::Assign { expression, .. }
                | Instruction::JumpUnless { expression, .. } => {
                    Some(&self.routine.expressions[*expression as usize])
                }
                _ => None,
            });
        let is_count = |variable: &Variable| [FOUND, ROW_COUNT].contains(variable);
        let is_in_query = later[1..].iter().any(|(instruction, _)| {
            let Instruction::Operate(operation) = instruction else {
                return false;
            };
            match &self.routine.operations[*operation as usize] {
                Operation::Run {
                    source: StatementSource::Written(query),
                    ..
                } => query.bindings.iter().any(|of| is_count(&of.variable)),
                _ => false,
            }
        });
        let begins_loop = matches!(
            self.routine.program.instructions.get(self.at + 1),
            Some((Instruction::Next { .. }, _))
        );
        begins_loop
            && expressions
                .next()
                .is_some_and(|first| matches!(first.purpose, Purpose::ReturnedRow))
            && expressions.all(|of| !of.inputs.iter().any(is_count))
            && !is_in_query
    }

    /// The rows of a query as records. The variables in its scope are the columns of the enclosing row.
    fn plan_query(
        &self,
        qcx: &mut QueryContext<'_>,
        query: &Query,
        in_order: bool,
    ) -> Result<(PlannedQuery, ValueType)> {
        let program = &self.routine.program;
        let statement = match &*query.parsed.statement {
            _ if !qcx.inlining.is_maintained.get() => Err("runs queries".to_owned()),
            _ if is_in_loop(program, self.at) => Err("runs a query in a loop".to_owned()),
            _ if is_in_try(program, self.at) => {
                Err("runs a query in a block with handlers".to_owned())
            }
            _ if self.planned.queries.len() == QUERIES_MAX => {
                Err(format!("runs more than {QUERIES_MAX} queries"))
            }
            Statement::Query(statement) if statement.as_of.is_none() => Ok(statement),
            _ => Err("reads at another time".to_owned()),
        };
        let statement = statement.map_err(|reason| refusal(&reason))?;
        self.scope()
            .enter(qcx, &query.bindings, VariableAccess::OuterRow);
        qcx.set_clauses(query.parsed.clauses.clone());
        let types = query
            .bindings
            .iter()
            .map(|of| self.types[of.variable as usize].ty.clone());
        let mut planned = over_row(qcx, &statement.query, types, in_order)?;
        let mut has_effects = !qcx.take_effects().is_empty();
        planned.hir.visit_all_mut(0, &mut |node, _| {
            let mut asks = |part: &HirScalar| matches!(part, HirScalar::Call { func, .. } if needs_statement(*func));
            has_effects |= node.scalars().iter().any(|scalar| scalar.any(&mut asks));
        });
        if has_effects {
            return Err(refusal("has effects"));
        }
        as_records(qcx, planned)
    }

    /// Adds the columns for a value over the variables of `query`, and returns the one that has the value.
    fn add_column(&mut self, query: &Query, mut value: Typed, is_relation: bool) -> Result<Typed> {
        let column = self
            .planned
            .queries
            .last()
            .map_or(self.planned.arguments, QueryColumn::end);
        let mut read: Vec<Variable> = vec![];
        value.expr.map_columns(&mut |of| {
            let variable = query.bindings[of.index].variable;
            let at = read
                .iter()
                .position(|known| *known == variable)
                .unwrap_or_else(|| {
                    read.push(variable);
                    read.len() - 1
                });
            ColumnRef {
                index: column + 2 + at,
                ..of
            }
        });
        let variables = read
            .iter()
            .map(|variable| read_variable(*variable, &self.types[*variable as usize]));
        let state = record(
            [Typed::bool(HirScalar::bool(true))]
                .into_iter()
                .chain(variables)
                .collect(),
        )?;
        let stored = Typed::new(HirScalar::column(column), state.ty.clone());
        let fields = (0..=read.len()).map(|at| numbered_field(&stored, at).map(|field| field.expr));
        let added = QueryColumn {
            address: self.planned.program.instructions.len(),
            expressions: self.planned.expressions.len(),
            fields: fields.collect::<Result<_>>()?,
            state: state.expr,
            state_type: state.ty,
            column,
            value: value.expr,
            ty: value.ty.clone(),
            is_relation,
        };
        let expr = HirScalar::column(added.end() - 1);
        self.planned.queries.push(added);
        Ok(Typed { expr, ..value })
    }
}

impl PureRoutine {
    pub(super) fn subquery(self, args: Vec<HirScalar>, ty: SqlType) -> HirScalar {
        let row = self.row_with_queries(args);
        let (width, args) = (row.arity(), self.argument_columns());
        let value = pure::call(self.program, args, self.expressions, ty.clone());
        HirScalar::Subquery(Box::new(row.map(vec![value]).project(vec![width])), ty)
    }

    /// The values of a set, which have the type `ty`, as a subquery of the caller.
    pub(crate) fn rows(
        self,
        qcx: &QueryContext<'_>,
        args: Vec<HirScalar>,
        ty: &SqlType,
    ) -> Result<Hir> {
        let (row, args) = (self.row_with_queries(args), self.argument_columns());
        let (width, element) = (row.arity(), SqlType::Record(vec![ty.clone()]));
        let array = pure::call(
            self.program,
            args,
            self.expressions,
            element.clone().array_of(),
        );
        let unnest = table_call(
            qcx,
            "unnest",
            vec![Typed::new(
                HirScalar::column(width).shifted(1),
                element.clone().array_of(),
            )],
            0,
        )?;
        let computed = Hir::FlatMap {
            input: Box::new(Hir::unit()),
            func: unnest.func,
            args: unnest.args,
            types: vec![element.clone().nullable(true)],
        };
        let value = numbered_field(&Typed::new(HirScalar::column(0), element), 0)?;
        let mut inputs = vec![computed.map(vec![value.expr]).project(vec![1])];
        for query in self.queries.into_iter().filter(|of| of.is_relation) {
            let reached = Hir::unit().filter(vec![query.is_reached().shifted(1)]);
            let HirScalar::Subquery(rows, _) = query.value else {
                return Err(SqlError::internal("RETURN QUERY has no relation"));
            };
            inputs.push(lateral(reached, rows.shifted(1)));
        }
        let has_relations = inputs.len() > 1;
        // A call that raises an error returns no rows, also none of an earlier RETURN QUERY.
        let row = with_evaluated(row.map(vec![array]), width);
        let rows = lateral(row, Hir::Union { inputs }).project(vec![width + 1]);
        // The caller's conditions must not see rows that the routine does not return.
        Ok(if has_relations { rows.barrier() } else { rows })
    }

    fn argument_columns(&self) -> Vec<HirScalar> {
        (0..self.arguments).map(HirScalar::column).collect()
    }

    /// One row with the arguments and the columns of the queries.
    fn row_with_queries(&self, args: Vec<HirScalar>) -> Hir {
        let row = Hir::unit().map(args.into_iter().map(|arg| arg.shifted(1)).collect());
        self.queries.iter().fold(row, |row, query| {
            let row = row.map(vec![self.prefix(query)]).map(query.fields.clone());
            let guarded = || {
                choice(
                    query.is_reached(),
                    query.value.clone(),
                    HirScalar::null(query.ty.clone()),
                )
            };
            row.map(Vec::from_iter((!query.is_relation).then(guarded)))
        })
    }

    /// The call of a copy of the routine that ends at the query.
    fn prefix(&self, query: &QueryColumn) -> HirScalar {
        let mut program = Program {
            returns_set: false,
            ..self.program.clone()
        };
        let (place, passed) = (
            program.instructions[query.address].1,
            query.address as Address + 2,
        );
        program.instructions.truncate(query.address);
        program.redirect(|to| {
            if to as usize > query.address {
                passed
            } else {
                to
            }
        });
        for (instruction, _) in program
            .instructions
            .iter_mut()
            .filter(|(of, _)| *of == Instruction::Return)
        {
            *instruction = Instruction::Jump(passed);
        }
        let mut expressions = self.expressions[..query.expressions].to_vec();
        for value in [
            query.state.clone(),
            HirScalar::null(query.state_type.clone()),
        ] {
            let (to, expression) = (RESULT, expressions.len() as u32);
            expressions.push(value);
            program.instructions.extend([
                (Instruction::Assign { to, expression }, place),
                (Instruction::Return, place),
            ]);
        }
        pure::call(
            program,
            self.argument_columns(),
            expressions,
            query.state_type.clone(),
        )
    }
}

pub(super) fn is_in_loop(program: &Program, at: usize) -> bool {
    let mut later = program.instructions[at..].iter();
    later.any(|(instruction, _)| matches!(instruction, Instruction::Jump(to) if *to as usize <= at))
}

fn is_in_try(program: &Program, at: usize) -> bool {
    program.instructions[..at]
        .iter()
        .any(|(instruction, _)| match instruction {
            Instruction::Try(block) => program.handlers[*block as usize]
                .iter()
                .all(|of| of.address as usize > at),
            _ => false,
        })
}

/// The row of INTO STRICT.
fn only_element(qcx: &QueryContext<'_>, array: Typed, ty: &SqlType) -> Result<HirScalar> {
    let error = |sqlstate, message| {
        HirScalar::Literal(
            Err(SqlError::new(sqlstate, message)),
            ty.clone().nullable(true),
        )
    };
    let count = cardinality(qcx, array.clone())?;
    let first = HirScalar::call(
        "array_get",
        vec![
            array.expr,
            HirScalar::literal(Datum::Int32(1), SqlType::Int32),
        ],
        ty.clone(),
    );
    let several = error(SqlState::TOO_MANY_ROWS, "query returned more than one row");
    let none = error(SqlState::NO_DATA_FOUND, "query returned no rows");
    Ok(choice(
        equals(count.clone(), 1),
        first,
        choice(equals(count, 0), none, several),
    ))
}

fn cardinality(qcx: &QueryContext<'_>, array: Typed) -> Result<HirScalar> {
    let count = Typed::new(
        HirScalar::call("array_cardinality", vec![array.expr], SqlType::Int32),
        SqlType::Int32,
    );
    super::convert(qcx, count, &SqlType::Int64.into())
}

/// The rows for which a column has been computed without an error, even if nothing else reads it.
fn with_evaluated(rows: Hir, column: usize) -> Hir {
    let nulls = HirScalar::call("num_nulls", vec![HirScalar::column(column)], SqlType::Int32);
    let one = HirScalar::literal(Datum::Int32(1), SqlType::Int32);
    rows.filter(vec![HirScalar::call("le", vec![nulls, one], SqlType::Bool)])
}

/// PERFORM is often there for the errors of its select list.
fn count_of(rows: Hir) -> HirScalar {
    let count = HirAggregate {
        func: AggregateFunc::Count,
        expr: HirScalar::column(0),
        distinct: false,
        ty: SqlType::Int64.nullable(false),
    };
    let counted = Hir::Reduce {
        input: Box::new(with_evaluated(rows, 0)),
        group_key: vec![],
        aggregates: vec![count],
        global: true,
    };
    HirScalar::Subquery(Box::new(counted), SqlType::Int64)
}

fn lateral(left: Hir, right: Hir) -> Hir {
    Hir::Join {
        left: Box::new(left),
        right: Box::new(right),
        on: vec![],
        kind: JoinKind::Inner,
        lateral: true,
    }
}

fn choice(condition: HirScalar, then: HirScalar, otherwise: HirScalar) -> HirScalar {
    HirScalar::If {
        cond: Box::new(condition),
        then: Box::new(then),
        els: Box::new(otherwise),
    }
}

fn equals(value: HirScalar, number: i64) -> HirScalar {
    HirScalar::call("eq", vec![value, bigint(number)], SqlType::Bool)
}

fn bigint(value: i64) -> HirScalar {
    HirScalar::literal(Datum::Int64(value), SqlType::Int64)
}
