//! Common subexpression elimination for an MFP that is about to be compiled.
//!
//! Equal subexpressions get one number (value numbering). The MFP is then written anew in *stages*:
//! a stage is a predicate with the mapped expressions that are evaluated just before it. A repeated
//! subexpression gets a column in the first stage that evaluates it for every row, and from then on
//! is read from there, also in branches that may be skipped.
//!
//! ```text
//! filter f(a) > 0 OR b                    map    #3 = f(a)
//! map    CASE WHEN c THEN f(a) END   ->   filter #3 > 0 OR b
//!                                         map    CASE WHEN c THEN #3 END
//! ```
//!
//! So nothing is evaluated for a row for which it was not before. Errors stay the same, because the
//! error of a column is raised only where the column is read (see [`Mfp::eval`]). What occurs only
//! in branches stays repeated.
//!
//! A *plain condition* is a comparison of columns and literals, or a conjunction of a few. `RowMfp`
//! evaluates it without the interpreter as a predicate and in a CASE between columns and literals.
//! That is faster than a column for it, so there it is repeated even if the plan has shared it.

use plan::scalar::func::{Kind, LazyKind};
use plan::{Mfp, ScalarExpr};
use std::collections::HashMap;

/// Longer conjunctions are not plain.
const CONJUNCTS_MAX: usize = 4;

/// The same MFP, in which repeated subexpressions are evaluated once.
pub fn shared(mfp: &Mfp) -> Mfp {
    let mut graph = Graph::new(mfp.input_arity);
    for expr in &mfp.expressions {
        let number = graph.number(expr.clone());
        graph.of_column.push(number);
    }
    let predicates = mfp.predicates.iter();
    let predicates = Vec::from_iter(predicates.map(|(n, p)| (*n, graph.number(p.clone()))));
    let bounds = mfp.temporal.iter();
    let bounds = Vec::from_iter(bounds.map(|bound| graph.number(bound.expression().clone())));
    let outputs = Vec::from_iter(mfp.projection.iter().map(|c| graph.of_column[*c]));
    let roots = predicates.iter().map(|(_, number)| number);
    (roots.chain(&bounds).chain(&outputs)).for_each(|number| graph.add_use(*number));

    let mut result = Mfp {
        projection: vec![],
        ..Mfp::identity(mfp.input_arity)
    };
    let is_needed = needed_columns(mfp);
    let mut next = mfp.input_arity;
    let mut stage = |graph: &mut Graph, result: &mut Mfp, known: usize| {
        let columns = (next..known.min(mfp.mapped_arity())).filter(|c| is_needed[*c]);
        let numbers = Vec::from_iter(columns.map(|c| graph.of_column[c]));
        next = next.max(known);
        numbers.iter().for_each(|n| graph.mark_certain(*n));
        for number in numbers {
            graph.column(number, result);
        }
    };
    for (known, number) in predicates {
        graph.mark_certain(number);
        stage(&mut graph, &mut result, known);
        let plain = graph.plain_condition(number);
        let predicate = plain.unwrap_or_else(|| graph.write(number, &mut result));
        result.predicates.push((result.mapped_arity(), predicate));
    }
    stage(&mut graph, &mut result, mfp.mapped_arity());
    result.temporal = mfp.temporal.clone();
    for (at, number) in bounds.into_iter().enumerate() {
        *result.temporal[at].expression_mut() = graph.write(number, &mut result);
    }
    for number in outputs {
        let column = graph.column(number, &mut result);
        result.projection.push(column);
    }
    result
}

/// For each input and mapped column, whether the result depends on it.
fn needed_columns(mfp: &Mfp) -> Vec<bool> {
    let mut needed = mfp.projection.iter().copied().collect();
    let predicates = mfp.predicates.iter().map(|(_, p)| p);
    let bounds = mfp.temporal.iter().map(|bound| bound.expression());
    (predicates.chain(bounds)).for_each(|expr| expr.support_into(&mut needed));
    for (i, expr) in mfp.expressions.iter().enumerate().rev() {
        if needed.contains(&(mfp.input_arity + i)) {
            expr.support_into(&mut needed);
        }
    }
    Vec::from_iter((0..mfp.mapped_arity()).map(|c| needed.contains(&c)))
}

/// The distinct subexpressions, by their numbers. The input columns come first.
struct Graph {
    values: Vec<Value>,
    numbers: HashMap<ScalarExpr, usize>,
    /// The number of each column of the given MFP.
    of_column: Vec<usize>,
}

struct Value {
    /// In place of each argument it has `Column(number)`.
    expr: ScalarExpr,
    uses: usize,
    /// Whether every row that reaches the current stage evaluates it.
    is_certain: bool,
    /// Its column in the new MFP.
    column: Option<usize>,
}

fn arguments(expr: &ScalarExpr) -> Vec<usize> {
    Vec::from_iter(expr.children().into_iter().flat_map(ScalarExpr::support))
}

impl Graph {
    fn new(input_arity: usize) -> Graph {
        let input = |c| Value {
            expr: ScalarExpr::Column(c),
            uses: 0,
            is_certain: true,
            column: Some(c),
        };
        Graph {
            values: (0..input_arity).map(input).collect(),
            numbers: HashMap::new(),
            of_column: (0..input_arity).collect(),
        }
    }

    fn number(&mut self, mut expr: ScalarExpr) -> usize {
        if let ScalarExpr::Column(c) = expr {
            return self.of_column[c];
        }
        for argument in expr.children_mut() {
            let taken = std::mem::replace(argument, ScalarExpr::Column(0));
            *argument = ScalarExpr::Column(self.number(taken));
        }
        *self.numbers.entry(expr).or_insert_with_key(|expr| {
            self.values.push(Value {
                expr: expr.clone(),
                uses: 0,
                is_certain: false,
                column: None,
            });
            self.values.len() - 1
        })
    }

    /// The arguments of a value count once, however often it is used.
    fn add_use(&mut self, number: usize) {
        let mut rest = vec![number];
        while let Some(number) = rest.pop() {
            let value = &mut self.values[number];
            value.uses += 1;
            if value.uses == 1 {
                rest.extend(arguments(&value.expr));
            }
        }
    }

    fn mark_certain(&mut self, number: usize) {
        let mut rest = vec![number];
        while let Some(number) = rest.pop() {
            let value = &mut self.values[number];
            if std::mem::replace(&mut value.is_certain, true) {
                continue;
            }
            let evaluated = match &value.expr {
                ScalarExpr::Call { func, args, .. } => match func.def().kind {
                    Kind::Strict(_) | Kind::NullAware(_) => args.len(),
                    Kind::Lazy(
                        LazyKind::And
                        | LazyKind::Or
                        | LazyKind::Coalesce
                        | LazyKind::OrNull
                        | LazyKind::ErrorOf,
                    ) => 1,
                    // Hence nothing that reads an operand or a variable leaves its body.
                    Kind::Lazy(
                        LazyKind::WithOperands
                        | LazyKind::Operand
                        | LazyKind::Routine
                        | LazyKind::Recursion
                        | LazyKind::Variable,
                    ) => 0,
                },
                ScalarExpr::If { .. } => 1,
                ScalarExpr::Column(_)
                | ScalarExpr::Literal(..)
                | ScalarExpr::Param(..)
                | ScalarExpr::Unmaterializable(_) => 0,
            };
            rest.extend(arguments(&value.expr).into_iter().take(evaluated));
        }
    }

    /// The value over the columns of the new MFP, if it is a plain condition.
    fn plain_condition(&self, number: usize) -> Option<ScalarExpr> {
        let comparison =
            |n| self.written(n, &["eq", "ne", "lt", "le", "gt", "ge"], &|n| self.atom(n));
        comparison(number).or_else(|| self.written(number, &["and"], &comparison))
    }

    /// The value, if it calls one of these functions and `argument` writes all its arguments.
    fn written(
        &self,
        number: usize,
        names: &[&str],
        argument: &dyn Fn(usize) -> Option<ScalarExpr>,
    ) -> Option<ScalarExpr> {
        let expr = &self.values[number].expr;
        let ScalarExpr::Call { func, args, ty } = expr else {
            return None;
        };
        if !names.contains(&func.name()) || args.len() > CONJUNCTS_MAX {
            return None;
        }
        let args = arguments(expr).into_iter().map(argument);
        Some(ScalarExpr::call(
            *func,
            args.collect::<Option<_>>()?,
            ty.clone(),
        ))
    }

    /// The value, if it needs no further evaluation.
    fn atom(&self, number: usize) -> Option<ScalarExpr> {
        let value = &self.values[number];
        match value.expr {
            ScalarExpr::Call { .. } | ScalarExpr::If { .. } => value.column.map(ScalarExpr::Column),
            ScalarExpr::Column(_)
            | ScalarExpr::Literal(..)
            | ScalarExpr::Param(..)
            | ScalarExpr::Unmaterializable(_) => Some(value.expr.clone()),
        }
    }

    /// The value as an expression over the columns of `mfp`, to which it may add some.
    fn write(&mut self, number: usize, mfp: &mut Mfp) -> ScalarExpr {
        if let Some(atom) = self.atom(number) {
            return atom;
        }
        let value = &self.values[number];
        let is_shared = value.is_certain && value.uses > 1;
        let mut expr = value.expr.clone();
        let numbers = arguments(&expr);
        let is_choice = matches!(expr, ScalarExpr::If { .. })
            && numbers[1..].iter().all(|n| self.atom(*n).is_some());
        let mut condition = is_choice
            .then(|| self.plain_condition(numbers[0]))
            .flatten();
        for (argument, number) in expr.children_mut().into_iter().zip(numbers) {
            *argument = condition.take().unwrap_or_else(|| self.write(number, mfp));
        }
        if is_shared {
            return ScalarExpr::Column(self.add_column(number, expr, mfp));
        }
        expr
    }

    /// The column of `mfp` that has the value, which is added if there is none.
    fn column(&mut self, number: usize, mfp: &mut Mfp) -> usize {
        let expr = self.write(number, mfp);
        let column = self.values[number].column;
        column.unwrap_or_else(|| self.add_column(number, expr, mfp))
    }

    fn add_column(&mut self, number: usize, expr: ScalarExpr, mfp: &mut Mfp) -> usize {
        let column = mfp.mapped_arity();
        mfp.expressions.push(expr);
        self.values[number].column = Some(column);
        column
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;
    use ScalarExpr::Column;
    use plan::Func;
    use plan::scalar::EvalCtx;
    use repr::{Datum, SqlType};

    fn int(n: i64) -> ScalarExpr {
        ScalarExpr::literal(Datum::Int64(n), SqlType::Int64)
    }

    fn call(name: &str, args: [ScalarExpr; 2], ty: SqlType) -> ScalarExpr {
        ScalarExpr::call(Func::get(name), args.into(), ty)
    }

    fn divided(a: ScalarExpr, b: ScalarExpr) -> ScalarExpr {
        call("int8div", [a, b], SqlType::Int64)
    }

    fn positive(e: ScalarExpr) -> ScalarExpr {
        call("gt", [e, int(0)], SqlType::Bool)
    }

    fn case(cond: ScalarExpr, then: ScalarExpr, els: ScalarExpr) -> ScalarExpr {
        let [cond, then, els] = [cond, then, els].map(Box::new);
        ScalarExpr::If { cond, then, els }
    }

    #[test]
    fn what_every_row_evaluates_is_read_by_later_branches() {
        let f = || divided(int(6), Column(0));
        let either = |f| call("or", [positive(f), positive(Column(1))], SqlType::Bool);
        let branch = |f| case(positive(Column(0)), f, int(0));
        let mfp = Mfp::identity(2).filter([either(f())]).map([branch(f())]);
        let expected = Mfp {
            expressions: vec![f(), branch(Column(2))],
            predicates: vec![(3, either(Column(2)))],
            projection: vec![0, 1, 3],
            ..Mfp::identity(2)
        };
        assert_eq!(shared(&mfp), expected);
    }

    #[test]
    fn nothing_leaves_a_branch_or_passes_a_filter() {
        let f = || divided(int(6), Column(0));
        let branch = |n| case(positive(Column(n as usize)), f(), int(n));
        let in_branches = Mfp::identity(2).map([branch(0), branch(1)]);
        assert_eq!(shared(&in_branches), in_branches);
        let filtered = Mfp::identity(2).filter([positive(branch(1))]).map([f()]);
        assert_eq!(shared(&filtered), filtered);
    }

    #[test]
    fn plain_conditions_are_repeated_in_choices() {
        let choice = |cond, n| case(cond, Column(0), int(n));
        let choices = [1, 2].map(|n| choice(positive(Column(0)), n));
        let repeated = Mfp::identity(1).map(choices.clone());
        assert_eq!(shared(&repeated), repeated);
        let mut planned = repeated;
        planned.optimize();
        assert_eq!(planned.expressions[1], choice(Column(1), 1));
        assert_eq!(shared(&planned).expressions[1..], choices);
    }

    /// An integer expression, often one that was made before.
    fn random_expr(
        random: &mut Random,
        arity: usize,
        depth: usize,
        made: &mut Vec<ScalarExpr>,
    ) -> ScalarExpr {
        let kind = random.below(if depth == 0 { 3 } else { 8 });
        let mut part = || random_expr(random, arity, depth - 1, made);
        let expr = match kind {
            3 => divided(part(), part()),
            4 => call("int8mul", [part(), part()], SqlType::Int64),
            5 => call("coalesce", [part(), part()], SqlType::Int64),
            6 => case(positive(part()), part(), part()),
            7 => {
                let arms = [positive(part()), positive(part())];
                case(call("or", arms, SqlType::Bool), int(1), int(0))
            }
            0 if !made.is_empty() => made[random.below(made.len())].clone(),
            1 => int(random.below(3) as i64),
            _ => Column(random.below(arity)),
        };
        made.push(expr.clone());
        expr
    }

    #[test]
    fn rows_and_errors_stay_the_same() {
        let values = [0, 1, -2, i64::MAX].map(Datum::Int64);
        let values = [&values[..], &[Datum::Null]].concat();
        let (mut random, ctx) = (Random(0), EvalCtx::default());
        for _ in 0..400 {
            let (mut mfp, mut made) = (Mfp::identity(2), vec![]);
            for _ in 0..5 {
                let expr = random_expr(&mut random, mfp.output_arity(), 2, &mut made);
                mfp = match random.below(4) {
                    0 => mfp.filter([positive(expr)]),
                    _ => mfp.map([expr]),
                };
            }
            let outputs = [(); 3].map(|()| random.below(mfp.output_arity()));
            let mfp = mfp.project(outputs);
            let new = shared(&mfp);
            for (known, predicate) in &new.predicates {
                assert!(predicate.support().iter().all(|c| c < known));
            }
            for n in 0..25 {
                let row = [values[n % 5], values[n / 5]];
                assert_eq!(new.eval(&ctx, &row), mfp.eval(&ctx, &row), "{mfp:?}");
            }
        }
    }
}
