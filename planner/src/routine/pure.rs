//! Routines that use only their arguments and values of the statement, such as `now()`. They become
//! expressions, and run wherever those do: see `plan::routine::inline`.
//!
//! The expressions are planned in the order of the text. That finds the right types if no variable
//! ever has two. A body that cannot be planned is left to the session, so that a branch which never
//! runs raises no error.

use super::expression::{CallScope, ExpressionPlan};
use super::relational::{self, QueryColumn};
use super::{
    Operation, Query, ResultUse, Routine, Signature, StatementSource, TransitionTable, ValueType,
    compile,
};
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::query::expr::record;
use crate::query::inline::InlineMode;
use crate::query::inline::body::{DefinitionPart, inside};
use catalog::functions::{UserFunction, Volatility};
use plan::routine::{
    Address, Diagnostic, InlineRoutine, Instruction, Place, Program, QUERIED, RECURSION, Severity,
    Variable,
};
use plan::scalar::Unmaterializable;
use repr::error::Result;
use repr::{Datum, FormatCtx, SqlError, SqlType};
use std::sync::{Arc, LazyLock};

/// Each call has a copy of its callee's body, so their number grows exponentially with the depth of calls.
const BODIES_MAX: usize = 256;

/// A routine as a part of a plan.
pub(crate) struct PureRoutine {
    pub(super) program: Program,
    pub(super) arguments: usize,
    pub(super) expressions: Vec<HirScalar>,
    /// Only in dataflows.
    pub(super) queries: Vec<QueryColumn>,
}

/// How the caller takes the rows of a set.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SetForm {
    /// [`PureRoutine::call`]
    Array,
    /// [`PureRoutine::rows`]
    Relation,
}

impl PureRoutine {
    pub(crate) fn call(self, args: Vec<HirScalar>, ty: SqlType) -> HirScalar {
        if !self.queries.is_empty() {
            return self.subquery(args, ty);
        }
        call(self.program, args, self.expressions, ty)
    }

    /// All scalars, also those in the operators of its queries.
    fn visit_mut(&mut self, f: &mut dyn FnMut(&mut HirScalar)) {
        let queries = self.queries.iter_mut().map(QueryColumn::value_mut);
        self.expressions
            .iter_mut()
            .chain(queries)
            .for_each(|expr| visit(expr, f));
    }

    /// Whether a query calls a routine that has RAISE EXCEPTION, ASSERT or INTO STRICT.
    fn has_raising_query(&mut self) -> bool {
        let mut found = false;
        for query in &mut self.queries {
            visit(query.value_mut(), &mut |part| {
                found |= is_raising_call(part)
            });
        }
        found
    }

    fn any(&mut self, test: impl Fn(&HirScalar) -> bool) -> bool {
        let mut found = false;
        self.visit_mut(&mut |part| found |= test(part));
        found
    }
}

fn visit(expr: &mut HirScalar, f: &mut dyn FnMut(&mut HirScalar)) {
    f(expr);
    expr.nested_mut()
        .into_iter()
        .for_each(|(part, _)| visit(part, f));
}

pub(super) fn call(
    program: Program,
    args: Vec<HirScalar>,
    expressions: Vec<HirScalar>,
    ty: SqlType,
) -> HirScalar {
    let code = InlineRoutine::encode(program, args.len() as u32);
    let code = HirScalar::literal(Datum::Bytes(&code), SqlType::Bytea);
    HirScalar::call(
        "routine",
        [code].into_iter().chain(args).chain(expressions).collect(),
        ty,
    )
}

/// The call, if it stands in the body of its own routine, and that is being planned as a pure one.
pub(crate) fn recursion(
    qcx: &QueryContext<'_>,
    signature: &Signature,
    args: &[HirScalar],
    ty: &SqlType,
) -> Option<HirScalar> {
    let is_own = qcx.inlining.pure_routine.as_ref() == Some(signature);
    is_own.then(|| HirScalar::call(RECURSION, args.to_vec(), ty.clone()))
}

/// # Errors
/// The reason for which the routine needs a session.
pub(crate) fn plan(
    qcx: &QueryContext<'_>,
    function: &UserFunction,
    signature: &Signature,
    form: SetForm,
) -> Result<PureRoutine> {
    let routine = compile(qcx.session.catalog, function, signature)?;
    plan_compiled(qcx, function, signature, &routine, form)
}

pub(crate) fn plan_compiled(
    qcx: &QueryContext<'_>,
    function: &UserFunction,
    signature: &Signature,
    routine: &Routine,
    form: SetForm,
) -> Result<PureRoutine> {
    let in_routine = |error: SqlError| error.within(&routine.program.name);
    if !function.options.settings.is_empty() {
        return Err(in_routine(refusal("has a SET clause")));
    }
    if qcx.inlining.is_in_body_of(function) {
        return Err(in_routine(refusal("calls itself through another function")));
    }
    let mut pure = inside(qcx, function, DefinitionPart::Body, |inner| {
        if inner
            .inlining
            .routines
            .replace(inner.inlining.routines.get() + 1)
            == BODIES_MAX
        {
            inner.inlining.routines.set(BODIES_MAX);
            return Err(refusal(&format!(
                "makes more than {BODIES_MAX} calls of other routines"
            )));
        }
        inner.inlining.pure_routine = Some(signature.clone());
        let arguments = signature.arguments.len() + routine.trigger_values.len();
        let mut pure = BodyPlanner::new(routine, arguments, form).plan(inner)?;
        check_whole(inner, function, &mut pure).map_err(in_routine)?;
        Ok(pure)
    })?;
    // Applications declare such functions IMMUTABLE loosely.
    if qcx.inlining.mode == InlineMode::Definition
        && function.options.volatility == Volatility::Immutable
    {
        pure.visit_mut(&mut |part| {
            if let HirScalar::Call { func, .. } = part {
                *func = func.bound_to(&FormatCtx::default());
            }
        });
    }
    Ok(pure)
}

/// Refuses a body that would compute something else as a part of its caller's plan.
fn check_whole(
    qcx: &QueryContext<'_>,
    function: &UserFunction,
    pure: &mut PureRoutine,
) -> Result<()> {
    let has_loop =
        (0..pure.program.instructions.len()).any(|at| relational::is_in_loop(&pure.program, at));
    let is_call = |part: &HirScalar, name| matches!(part, HirScalar::Call { func, .. } if func.name() == name);
    let has_own_session = function.options.is_definer || function.options.search_path.is_some();
    // A random value would be the same in each iteration of a loop, and the clock would stand still.
    let reason = if pure.any(|part| {
        matches!(
            part,
            HirScalar::Unmaterializable(Unmaterializable::Random { .. })
        )
    }) {
        "draws random values"
    } else if has_loop
        && pure.any(|part| *part == HirScalar::Unmaterializable(Unmaterializable::Clock))
    {
        "reads the clock in a loop"
    } else if has_own_session && pure.any(depends_on_role) {
        "has its own role or search path, and reads either"
    } else if !pure.queries.is_empty() && pure.any(|part| is_call(part, RECURSION)) {
        "runs queries and calls itself"
    } else if function.options.is_definer
        && pure
            .queries
            .iter()
            .any(|of| of.reads_view(qcx.session.catalog))
    {
        "is SECURITY DEFINER and reads a plain view"
    } else if qcx.inlining.definers
        > usize::from(function.options.is_definer && pure.queries.len() == 1)
        && pure.has_raising_query()
    {
        // A dataflow goes on beside an error, so the caller's own errors could show the rows that a check denies.
        "has the rights of a SECURITY DEFINER, and leaves its checks to the functions in a query"
    } else {
        return Ok(());
    };
    Err(refusal(reason))
}

fn is_raising_call(part: &HirScalar) -> bool {
    let HirScalar::Call { func, args, .. } = part else {
        return false;
    };
    let Some((HirScalar::Literal(Ok(code), _), expressions)) =
        args.split_first().filter(|_| func.name() == "routine")
    else {
        return false;
    };
    let is_error = |part: &HirScalar| matches!(part, HirScalar::Literal(Err(_), _));
    InlineRoutine::decode(code.column(0)).is_ok_and(|routine| routine.raises())
        || expressions.iter().any(|expr| expr.any(&mut { is_error }))
}

fn depends_on_role(part: &HirScalar) -> bool {
    use Unmaterializable::{CurrentSchema, CurrentSchemas, CurrentUser, SequenceNumber, Setting};
    match part {
        HirScalar::Unmaterializable(
            CurrentUser | CurrentSchema | CurrentSchemas { .. } | SequenceNumber { .. },
        ) => true,
        HirScalar::Unmaterializable(Setting(name)) => !name.contains('.'),
        HirScalar::Call { func, .. } => func.reads_catalog,
        _ => false,
    }
}

/// Copies the instructions of a routine, and plans their expressions.
pub(super) struct BodyPlanner<'a> {
    pub routine: &'a Routine,
    pub form: SetForm,
    pub types: Vec<Arc<ValueType>>,
    pub planned: PureRoutine,
    /// The address in `routine` of the instruction that is being copied.
    pub at: usize,
}

impl<'a> BodyPlanner<'a> {
    fn new(routine: &'a Routine, arguments: usize, form: SetForm) -> BodyPlanner<'a> {
        let program = Program {
            instructions: vec![],
            ..Program::clone(&routine.program)
        };
        BodyPlanner {
            routine,
            form,
            types: routine.initial_types(),
            planned: PureRoutine {
                program,
                arguments,
                expressions: vec![],
                queries: vec![],
            },
            at: 0,
        }
    }

    fn plan(mut self, qcx: &mut QueryContext<'_>) -> Result<PureRoutine> {
        let program = &self.routine.program;
        let at_place = |error: SqlError, place: Place| error.within(place.describe(&program.name));
        // This needs no plans, and most routines end here.
        for (instruction, place) in &program.instructions {
            self.check(qcx, *instruction)
                .map_err(|error| at_place(error, *place))?;
        }
        let mut addresses = vec![];
        for (at, (instruction, place)) in program.instructions.iter().enumerate() {
            addresses.push(self.planned.program.instructions.len() as Address);
            self.at = at;
            self.instruction(qcx, *instruction)
                .map_err(|error| at_place(error, *place))?;
        }
        self.planned.program.redirect(|to| addresses[to as usize]);
        Ok(self.planned)
    }

    fn check(&self, qcx: &QueryContext<'_>, instruction: Instruction) -> Result<()> {
        let sends_notices =
            qcx.inlining.mode != InlineMode::Definition && !qcx.inlining.is_maintained.get();
        match instruction {
            Instruction::Raise(raise)
                if sends_notices
                    && [Severity::Info, Severity::Notice, Severity::Warning]
                        .contains(&raise.severity) =>
            {
                Err(refusal("sends notices"))
            }
            // The texts of errors change between releases.
            Instruction::Diagnose { item, .. } if item != Diagnostic::Sqlstate => {
                Err(refusal("reads the text of an error"))
            }
            Instruction::Operate(operation) => self.query_of(operation).map(drop),
            _ => Ok(()),
        }
    }

    fn query_of(&self, operation: u32) -> Result<(&'a Query, &'a ResultUse)> {
        match &self.routine.operations[operation as usize] {
            Operation::Run {
                source: StatementSource::Written(query),
                result: result @ (ResultUse::Row { .. } | ResultUse::Count | ResultUse::Loop { .. }),
            } if matches!(*query.parsed.statement, syntax::ast::Statement::Query(_)) => {
                Ok((query, result))
            }
            _ => Err(refusal("runs other statements than queries")),
        }
    }

    fn instruction(
        &mut self,
        qcx: &mut QueryContext<'_>,
        mut instruction: Instruction,
    ) -> Result<()> {
        match &mut instruction {
            Instruction::Assign { expression, .. } | Instruction::JumpUnless { expression, .. } => {
                let written = &self.routine.expressions[*expression as usize];
                let ExpressionPlan {
                    value,
                    is_queried,
                    retypes,
                } = self.scope().plan(qcx, written, &needs_statement)?;
                if let Some(query) = written.query().filter(|_| is_queried) {
                    self.queried_value(qcx, query)?;
                }
                if value.has_subquery() {
                    return Err(refusal("has a query in a subscript"));
                }
                retypes
                    .into_iter()
                    .try_for_each(|(variable, ty)| self.retype(variable, ty))?;
                *expression = self.expression(value);
            }
            Instruction::Operate(operation) => return self.statement(qcx, *operation),
            _ => {}
        }
        self.emit(instruction);
        Ok(())
    }

    fn statement(&mut self, qcx: &mut QueryContext<'_>, operation: u32) -> Result<()> {
        let (query, result) = self.query_of(operation)?;
        let to = match result {
            ResultUse::Row { to, .. } => *to,
            ResultUse::Count => QUERIED,
            _ => return self.queried_rows(qcx, query, result),
        };
        let (columns, is_direct) = self.scope().columns(qcx, query, &needs_statement)?;
        if !is_direct {
            return self.queried_rows(qcx, query, result);
        }
        let (mut values, mut fields) = (vec![], vec![]);
        for (name, value) in columns {
            let value = qcx.coercer().concrete(value)?;
            fields.push((name, ValueType::of_value(qcx.collations(), &value)));
            values.push(value);
        }
        if to != QUERIED {
            self.retype(to, Arc::new(ValueType::record(fields)))?;
        }
        let expression = self.expression(record(values)?.expr);
        self.emit(Instruction::AssignRow { to, expression });
        Ok(())
    }

    pub fn scope(&self) -> CallScope<'_> {
        static NO_TABLES: LazyLock<Arc<[TransitionTable]>> = LazyLock::new(Arc::default);
        CallScope {
            routine: self.routine,
            types: &self.types,
            tables: &NO_TABLES,
        }
    }

    pub fn retype(&mut self, variable: Variable, ty: Arc<ValueType>) -> Result<()> {
        let before = std::mem::replace(&mut self.types[variable as usize], Arc::clone(&ty));
        if !before.is_unassigned() && before != ty {
            return Err(refusal("gives rows of different types to one record"));
        }
        Ok(())
    }

    fn expression(&mut self, value: HirScalar) -> u32 {
        self.planned.expressions.push(value);
        (self.planned.expressions.len() - 1) as u32
    }

    pub fn assign(&mut self, to: Variable, value: HirScalar) {
        let expression = self.expression(value);
        self.emit(Instruction::Assign { to, expression });
    }

    pub fn emit(&mut self, instruction: Instruction) {
        let place = self.routine.program.instructions[self.at].1;
        self.planned.program.instructions.push((instruction, place));
    }
}

pub(super) fn needs_statement(func: plan::Func) -> bool {
    func.asks_session || func.calls_routine()
}

/// Only a dataflow reports it. Elsewhere the session runs such a routine.
pub(super) fn refusal(reason: &str) -> SqlError {
    SqlError::unsupported(
        &format!("maintaining a function that {reason}"),
        "A maintained function may compute, and run queries outside of loops and of blocks with handlers.",
    )
}
