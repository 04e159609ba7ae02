//! Schema resolution: how data of a writer's schema is read as the table's.

use std::collections::{BTreeMap, BTreeSet};

use super::default;
use super::leaf::Conversion;
use super::schema::{Field, Kind, Node, NodeId, Schema, invalid, short};
use crate::Error;
use crate::value::Budget;

/// The place of a step in [`Plan::steps`].
pub(super) type StepId = usize;

pub(super) struct Plan {
    pub steps: Vec<Step>,
    pub root: StepId,
    /// For what is skipped.
    pub writer: Schema,
}

/// Reads one value. Steps form no cycle, because the reader's schema has none.
pub(super) enum Step {
    Null,
    Leaf(Conversion),
    /// For each of the writer's symbols the reader's, or as `Err` its own if there is none.
    Enum(Vec<Result<String, String>>),
    Array(StepId),
    Map(StepId),
    /// A branch that cannot be read is an error only in messages that use it.
    Union(Vec<Result<StepId, Error>>),
    /// A record in an object under its name, where a union has several.
    Tagged(String, StepId),
    /// A record of a scale and digits as one number.
    Decimal(StepId),
    Record {
        /// The reader's fields.
        names: Vec<String>,
        actions: Vec<Action>,
    },
}

/// A step in reading a record. `at` counts the reader's fields.
pub(super) enum Action {
    Read {
        at: usize,
        step: StepId,
    },
    Skip(NodeId),
    Default {
        at: usize,
        step: StepId,
        bytes: Vec<u8>,
    },
}

/// The schema that data was written with. Defaults are written with the reader's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Writer,
    Reader,
}

impl Plan {
    pub fn new(writer: Schema, reader: &Schema) -> Result<Plan, Error> {
        let mut planner = Planner {
            writer: &writer,
            reader,
            steps: Vec::new(),
            known: BTreeMap::new(),
            budget: Budget::new(),
        };
        let root = planner.resolve(Side::Writer, writer.root, reader.root)?;
        let steps = planner.steps;
        Ok(Plan {
            steps,
            root,
            writer,
        })
    }
}

struct Planner<'a> {
    writer: &'a Schema,
    reader: &'a Schema,
    steps: Vec<Step>,
    /// Named types are used many times. Without this a plan could grow exponentially.
    known: BTreeMap<(Side, NodeId, NodeId), Result<StepId, Error>>,
    budget: Budget,
}

impl<'a> Planner<'a> {
    fn schema(&self, side: Side) -> &'a Schema {
        match side {
            Side::Writer => self.writer,
            Side::Reader => self.reader,
        }
    }

    fn resolve(&mut self, side: Side, from: NodeId, to: NodeId) -> Result<StepId, Error> {
        self.budget.spend(size_of::<Step>())?;
        if let Some(known) = self.known.get(&(side, from, to)) {
            return known.clone();
        }
        let step = self.plan(side, from, to);
        self.known.insert((side, from, to), step.clone());
        step
    }

    fn plan(&mut self, side: Side, from: NodeId, to: NodeId) -> Result<StepId, Error> {
        let (written, wanted) = (&self.schema(side).nodes[from], &self.reader.nodes[to]);
        let step = match (&written.kind, &wanted.kind) {
            (Kind::Union(branches), _) => {
                let steps = branches.iter().map(|from| self.resolve(side, *from, to));
                Step::Union(steps.collect())
            }
            (_, Kind::Union(branches)) => return self.branch(side, from, to, branches),
            (Kind::Null, Kind::Null) => Step::Null,
            (Kind::Leaf(from, _), Kind::Leaf(to, _)) => {
                let conversion = from.conversion(*to);
                Step::Leaf(conversion.ok_or_else(|| mismatch(written, &wanted.describe()))?)
            }
            (Kind::Enum { symbols: all, .. }, Kind::Enum { symbols, default }) => {
                self.budget.spend(symbols.len())?;
                let known: BTreeSet<_> = symbols.iter().collect();
                let mut steps = Vec::new();
                for symbol in all {
                    let found = known.get(symbol).copied().or(default.as_ref());
                    self.budget.spend(found.unwrap_or(symbol).len())?;
                    steps.push(found.cloned().ok_or_else(|| symbol.clone()));
                }
                Step::Enum(steps)
            }
            (Kind::Array(from), Kind::Array(to)) => Step::Array(self.resolve(side, *from, *to)?),
            (Kind::Map(from), Kind::Map(to)) => Step::Map(self.resolve(side, *from, *to)?),
            (Kind::Record(from), Kind::Record(to)) if wanted.is_decimal => {
                let record = self.record(side, from, to)?;
                Step::Decimal(self.push(record))
            }
            (Kind::Record(from), Kind::Record(to)) => self.record(side, from, to)?,
            _ => return Err(mismatch(written, &wanted.describe())),
        };
        Ok(self.push(step))
    }

    fn push(&mut self, step: Step) -> StepId {
        self.steps.push(step);
        self.steps.len() - 1
    }

    /// Reads a type that is no union as the branch of the reader's union that is most like it.
    fn branch(
        &mut self,
        side: Side,
        from: NodeId,
        union: NodeId,
        branches: &[NodeId],
    ) -> Result<StepId, Error> {
        let reader = self.reader;
        let written = &self.schema(side).nodes[from];
        self.budget.spend(branches.len())?;
        let rated = |&id: &NodeId| Some((distance(written, &reader.nodes[id])?, id));
        let best = branches.iter().filter_map(rated);
        let best = best.min_by_key(|(distance, _)| *distance).map(|(_, id)| id);
        // Outside unions names do not matter, so they do not where a field is only nullable.
        let to = best.or(reader.without_null(union).0);
        let to = to.ok_or_else(|| mismatch(written, "any type of the union"))?;
        let step = self.resolve(side, from, to)?;
        let is_record = |id: &NodeId| matches!(reader.kind(*id), Kind::Record(_));
        let name = reader.nodes[to].short_name().unwrap_or_default();
        if is_record(&to) && branches.iter().filter(|id| is_record(id)).count() > 1 {
            Ok(self.push(Step::Tagged(name.to_owned(), step)))
        } else {
            Ok(step)
        }
    }

    fn record(&mut self, side: Side, from: &[Field], to: &[Field]) -> Result<Step, Error> {
        let mut unused: BTreeMap<&String, usize> =
            from.iter().map(|field| &field.name).zip(0..).collect();
        // A field's own name goes before another's alias.
        let mut sources: Vec<_> = to.iter().map(|field| unused.remove(&field.name)).collect();
        for (source, field) in sources.iter_mut().zip(to) {
            *source = source.or_else(|| field.aliases.iter().find_map(|name| unused.remove(name)));
        }
        self.budget.spend(from.len() * size_of::<Action>())?;
        let mut actions: Vec<_> = from.iter().map(|field| Action::Skip(field.ty)).collect();
        for (at, (field, source)) in to.iter().zip(sources).enumerate() {
            self.budget.spend(field.name.len())?;
            let in_field = |error: Error| error.in_field(&field.name);
            match source {
                Some(source) => {
                    let step = self.resolve(side, from[source].ty, field.ty);
                    let step = step.map_err(in_field)?;
                    actions[source] = Action::Read { at, step };
                }
                None => actions.push(self.default(at, field).map_err(in_field)?),
            }
        }
        let names = to.iter().map(|field| field.name.clone()).collect();
        Ok(Step::Record { names, actions })
    }

    fn default(&mut self, at: usize, field: &Field) -> Result<Action, Error> {
        let json = field.default.as_ref().ok_or_else(|| {
            incompatible("the writer's schema lacks it, and the table's has no default for it")
        })?;
        let mut bytes = Vec::new();
        default::encode(self.reader, field.ty, json, &mut self.budget, &mut bytes)
            .ok_or_else(|| invalid("the default does not have the type of its field"))?;
        let step = self.resolve(Side::Reader, field.ty, field.ty)?;
        Ok(Action::Default { at, step, bytes })
    }
}

/// How unlike two types are. `None`: one cannot stand for the other in a union.
fn distance(written: &Node, wanted: &Node) -> Option<u8> {
    let is_alias = |alias: &String| Some(short(alias)) == written.short_name();
    let by_name = if written.name == wanted.name {
        Some(0)
    } else if written.short_name() == wanted.short_name() || wanted.aliases.iter().any(is_alias) {
        Some(1)
    } else {
        None
    };
    match (&written.kind, &wanted.kind) {
        (Kind::Leaf(from, _), Kind::Leaf(to, _)) => {
            let is_promoted = from.physical != to.physical;
            (from.conversion(*to)).map(|_| by_name.unwrap_or(2) + 3 * u8::from(is_promoted))
        }
        (from, to) if std::mem::discriminant(from) == std::mem::discriminant(to) => by_name,
        _ => None,
    }
}

fn mismatch(written: &Node, wanted: &str) -> Error {
    incompatible(&format!(
        "{} cannot be read as {wanted}",
        written.describe()
    ))
}

pub(super) fn incompatible(message: &str) -> Error {
    Error::new(message).with_hint(
        "The message's schema does not fit the table's. Create the table again with a schema that can read all messages.",
    )
}
