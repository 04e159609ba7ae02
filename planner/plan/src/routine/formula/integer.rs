//! Formulas over integers, which most counters and conditions of loops are.
//!
//! The stack holds plain `i64`, and the operators are instructions instead of calls. Such a formula gives up at
//! a NULL, an overflow or a division by zero. The general formula then gives the value, or PostgreSQL's error.

use super::{STACK_MAX, Step};
use repr::{Datum, SqlType};

pub(super) struct IntegerFormula {
    /// Each with the position of the stack that it writes, where its operands begin.
    instructions: Vec<(Instruction, usize)>,
    result: Width,
}

#[derive(Clone, Copy)]
enum Instruction {
    Variable(usize),
    Literal(i64),
    /// The operator's result must fit the width.
    Apply(Operator, Width),
}

#[derive(Clone, Copy)]
enum Operator {
    Cast,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy)]
enum Width {
    Bool,
    Int32,
    Int64,
}

impl IntegerFormula {
    pub fn of(steps: &[Step]) -> Option<IntegerFormula> {
        let (mut instructions, mut len, mut result) = (vec![], 0, None);
        for step in steps {
            let instruction = match step {
                Step::Variable(number) => Instruction::Variable(*number),
                Step::Literal(value) => Instruction::Literal(integer(value.datum())?),
                Step::Call(func, first, ty) => {
                    (len, result) = (*first, Width::of(ty));
                    Instruction::Apply(Operator::named(func.name())?, result?)
                }
            };
            instructions.push((instruction, len));
            len += 1;
        }
        let result = result?;
        Some(IntegerFormula {
            instructions,
            result,
        })
    }

    /// `variable` returns the value of the variable with a number.
    #[inline]
    pub fn evaluate<'a>(&self, variable: impl Fn(usize) -> Datum<'a>) -> Option<Datum<'static>> {
        // A cast at the last position reads a second operand, and ignores it.
        let mut stack = [0; STACK_MAX + 1];
        for &(instruction, at) in &self.instructions {
            stack[at] = match instruction {
                Instruction::Variable(number) => integer(variable(number))?,
                Instruction::Literal(value) => value,
                Instruction::Apply(operator, width) => {
                    (operator.apply(stack[at], stack[at + 1])).filter(|of| width.holds(*of))?
                }
            };
        }
        Some(match self.result {
            Width::Bool => Datum::Bool(stack[0] != 0),
            Width::Int32 => Datum::Int32(stack[0].try_into().ok()?),
            Width::Int64 => Datum::Int64(stack[0]),
        })
    }
}

#[inline]
fn integer(datum: Datum<'_>) -> Option<i64> {
    match datum {
        Datum::Int32(value) => Some(value.into()),
        Datum::Int64(value) => Some(value),
        _ => None,
    }
}

impl Operator {
    fn named(function: &str) -> Option<Operator> {
        Some(match function {
            "cast_int4_to_int8" | "cast_int8_to_int4" => Operator::Cast,
            "int4pl" | "int8pl" => Operator::Add,
            "int4mi" | "int8mi" => Operator::Subtract,
            "int4mul" | "int8mul" => Operator::Multiply,
            "int4div" | "int8div" => Operator::Divide,
            "int4mod" | "int8mod" => Operator::Remainder,
            "eq" => Operator::Equal,
            "ne" => Operator::NotEqual,
            "lt" => Operator::Less,
            "le" => Operator::LessOrEqual,
            "gt" => Operator::Greater,
            "ge" => Operator::GreaterOrEqual,
            _ => return None,
        })
    }

    #[inline]
    fn apply(self, left: i64, right: i64) -> Option<i64> {
        match self {
            Operator::Cast => Some(left),
            Operator::Add => left.checked_add(right),
            Operator::Subtract => left.checked_sub(right),
            Operator::Multiply => left.checked_mul(right),
            Operator::Divide => left.checked_div(right),
            Operator::Remainder => left.checked_rem(right),
            Operator::Equal => Some((left == right).into()),
            Operator::NotEqual => Some((left != right).into()),
            Operator::Less => Some((left < right).into()),
            Operator::LessOrEqual => Some((left <= right).into()),
            Operator::Greater => Some((left > right).into()),
            Operator::GreaterOrEqual => Some((left >= right).into()),
        }
    }
}

impl Width {
    fn of(ty: &SqlType) -> Option<Width> {
        match ty {
            SqlType::Bool => Some(Width::Bool),
            SqlType::Int32 => Some(Width::Int32),
            SqlType::Int64 => Some(Width::Int64),
            _ => None,
        }
    }

    #[inline]
    fn holds(self, value: i64) -> bool {
        match self {
            Width::Bool | Width::Int64 => true,
            Width::Int32 => i32::try_from(value).is_ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Formula;
    use super::*;
    use crate::ScalarExpr;
    use crate::scalar::EvalCtx;
    use crate::scalar::func::Func;

    #[test]
    fn each_operator_gives_the_value_of_its_function_or_gives_up() {
        let narrow = [i32::MIN, -7, -1, 0, 1, 2, i32::MAX].map(Datum::Int32);
        let wide = [i64::MIN, -7, -1, 0, 1, 1 << 31, i64::MAX].map(Datum::Int64);
        for (bytes, ty, values, other) in [
            (4, SqlType::Int32, narrow, (8, SqlType::Int64)),
            (8, SqlType::Int64, wide, (4, SqlType::Int32)),
        ] {
            let arithmetic = ["pl", "mi", "mul", "div", "mod"]
                .map(|name| (format!("int{bytes}{name}"), 2, ty.clone()));
            let comparisons =
                ["eq", "ne", "lt", "le", "gt", "ge"].map(|of| (of.to_owned(), 2, SqlType::Bool));
            let cast = (format!("cast_int{bytes}_to_int{}", other.0), 1, other.1);
            for (name, arity, result) in arithmetic.into_iter().chain(comparisons).chain([cast]) {
                for pair in values
                    .iter()
                    .flat_map(|left| values.map(|right| [*left, right]))
                {
                    let args = pair[..arity].iter();
                    let args = args.map(|value| ScalarExpr::literal(*value, ty.clone()));
                    let call = ScalarExpr::call(Func::get(&name), args.collect(), result.clone());
                    let formula = Formula::of(&call).unwrap();
                    let general = formula.evaluate_steps(|_| Datum::Null, &EvalCtx::default());
                    let general = general.as_ref().ok().map(|value| value.datum());
                    let fast = formula.integer.unwrap().evaluate(|_| Datum::Null);
                    // Only this remainder overflows in Rust, and is 0 in SQL.
                    let is_left_out = name == "int8mod" && pair == [wide[0], wide[2]];
                    assert_eq!(fast, general.filter(|_| !is_left_out), "{name} of {pair:?}");
                }
            }
        }
    }
}
