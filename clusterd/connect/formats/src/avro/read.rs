//! Reads Avro's binary form by a plan.

use repr::{Datum, RowArena};

use super::leaf::read_bytes;
use super::plan::{Action, Plan, Step, StepId, incompatible};
use super::schema::{Kind, NodeId};
use crate::Error;
use crate::value::{self, Budget, Value, deeper};
use crate::wire::Input;

pub(super) fn message<'a>(
    plan: &'a Plan,
    input: Input<'a>,
    arena: &'a RowArena,
) -> Result<Value<'a>, Error> {
    let mut reading = Reading {
        plan,
        input,
        arena,
        budget: Budget::new(),
    };
    let value = reading.value(plan.root)?;
    match reading.input.0.len() {
        0 => Ok(value),
        left => Err(Error::new(format!(
            "{left} bytes follow the end of the Avro data"
        ))),
    }
}

struct Reading<'a> {
    plan: &'a Plan,
    input: Input<'a>,
    arena: &'a RowArena,
    budget: Budget,
}

impl<'a> Reading<'a> {
    fn value(&mut self, step: StepId) -> Result<Value<'a>, Error> {
        self.budget.spend(0)?;
        let plan = self.plan;
        Ok(match &plan.steps[step] {
            Step::Null => Value::NULL,
            Step::Leaf(leaf) => {
                Value::Scalar(leaf.read(&mut self.input, &mut self.budget, self.arena)?)
            }
            Step::Enum(symbols) => {
                let symbol = self.choose(symbols)?.as_ref().map_err(|symbol| {
                    incompatible(&format!("the enum has no symbol \"{symbol}\""))
                })?;
                self.budget.spend(symbol.len())?;
                Value::Scalar(Datum::String(symbol))
            }
            Step::Array(step) => {
                let mut items = Vec::new();
                self.blocks(|this| this.value(*step).map(|item| items.push(item)))?;
                Value::List(items)
            }
            Step::Map(step) => {
                let mut entries = Vec::new();
                self.blocks(|this| {
                    let key = value::text(read_bytes(&mut this.input)?)?;
                    this.value(*step).map(|value| entries.push((key, value)))
                })?;
                Value::Object(entries)
            }
            Step::Union(branches) => {
                let step = self.choose(branches)?.clone()?;
                self.value(step)?
            }
            Step::Tagged(name, step) => {
                self.budget.spend(name.len())?;
                Value::Object(vec![(name.as_str(), self.value(*step)?)])
            }
            Step::Decimal(step) => {
                let Value::Object(fields) = self.value(*step)? else {
                    unreachable!("a record is an object");
                };
                let [
                    (_, Value::Scalar(Datum::Int32(scale))),
                    (_, Value::Scalar(Datum::Bytes(digits))),
                ] = fields[..]
                else {
                    unreachable!("the parser has checked the fields");
                };
                Value::Scalar(value::scaled(
                    digits,
                    scale.into(),
                    &mut self.budget,
                    self.arena,
                )?)
            }
            Step::Record { names, actions } => self.record(names, actions)?,
        })
    }

    fn record(&mut self, names: &'a [String], actions: &'a [Action]) -> Result<Value<'a>, Error> {
        let fields = names.iter().map(|name| (name.as_str(), Value::NULL));
        let mut fields: Vec<(&str, Value<'a>)> = fields.collect();
        for action in actions {
            let (at, value) = match action {
                Action::Skip(ty) => {
                    self.skip(*ty, 0)?;
                    continue;
                }
                Action::Read { at, step } => (*at, self.value(*step)),
                Action::Default { at, step, bytes } => {
                    self.budget.spend(bytes.len())?;
                    let message = std::mem::replace(&mut self.input, Input(bytes));
                    let value = self.value(*step);
                    self.input = message;
                    (*at, value)
                }
            };
            self.budget.spend(names[at].len())?;
            fields[at].1 = value.map_err(|error| error.in_field(&names[at]))?;
        }
        Ok(Value::Object(fields))
    }

    /// Passes over a value of the writer's type, which may be recursive.
    fn skip(&mut self, ty: NodeId, depth: usize) -> Result<(), Error> {
        self.budget.spend(0)?;
        let plan = self.plan;
        match plan.writer.kind(ty) {
            Kind::Null => Ok(()),
            Kind::Leaf(leaf, _) => leaf.physical.read(&mut self.input).map(drop),
            Kind::Enum { symbols, .. } => self.choose(symbols).map(drop),
            Kind::Array(items) => self.blocks(|this| this.skip(*items, deeper(depth)?)),
            Kind::Map(values) => self.blocks(|this| {
                read_bytes(&mut this.input)?;
                this.skip(*values, deeper(depth)?)
            }),
            Kind::Union(branches) => {
                let branch = self.choose(branches)?;
                self.skip(*branch, depth)
            }
            Kind::Record(fields) => {
                (fields.iter()).try_for_each(|field| self.skip(field.ty, deeper(depth)?))
            }
        }
    }

    /// Reads the index of a symbol or a branch.
    fn choose<'b, T>(&mut self, choices: &'b [T]) -> Result<&'b T, Error> {
        let index = self.input.zigzag()?;
        let choice = usize::try_from(index).ok().and_then(|at| choices.get(at));
        choice.ok_or_else(|| Error::new(format!("an enum or a union has no index {index}")))
    }

    /// Calls `item` for each item of an array or a map. Their count is not trusted: nothing is
    /// reserved for it.
    fn blocks(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        loop {
            let count = self.input.zigzag()?;
            // A negative count is followed by the size of the block.
            let size = match count {
                0 => return Ok(()),
                1.. => None,
                _ => Some(self.input.zigzag()?),
            };
            let before = self.input.0.len();
            for _ in 0..count.unsigned_abs() {
                item(self)?;
            }
            if size.is_some_and(|size| size != (before - self.input.0.len()) as i64) {
                return Err(Error::new("a block does not have the size that it states"));
            }
        }
    }
}
