//! Reads Avro.
//!
//! `schema.rs` parses a schema into a graph. `plan.rs` compares the writer's schema with the
//! table's, once, and `read.rs` follows the resulting plan for each message.

mod columns;
mod default;
mod inline;
mod leaf;
mod plan;
mod read;
mod schema;

use catalog::topic::Format;
use repr::RowArena;

use crate::logical::LogicalTypeSet;
use crate::part::{Read, Shape, Writers};
use crate::value::Value;
use crate::wire::Input;
use crate::{Error, Registered, debezium};
use plan::Plan;
use schema::Schema;

/// The format whose reader's schema is this one, with its references written into it.
///
/// # Errors
/// If the schema is not valid or not supported.
pub fn avro_format(schema: &Registered, is_framed: bool) -> Result<Format, Error> {
    let parsed = Schema::parse(schema, LogicalTypeSet::Basic)?;
    columns::check_nesting(&parsed)?;
    let schema = if schema.references.is_empty() {
        schema.text.clone()
    } else {
        inline::text(&parsed)
    };
    Ok(Format::Avro { schema, is_framed })
}

/// Whether the schema is that of Debezium's events from a database whose times are durations.
pub(crate) fn has_long_times(text: &str) -> bool {
    let schema = parse_own(text, LogicalTypeSet::Basic);
    schema.is_ok_and(|schema| columns::source_name(&schema).is_some_and(debezium::has_long_times))
}

/// A table's schema, which has no references.
fn parse_own(text: &str, typing: LogicalTypeSet) -> Result<Schema, Error> {
    let schema = Registered {
        text: text.to_owned(),
        references: Vec::new(),
    };
    Schema::parse(&schema, typing)
}

pub(crate) struct Reader {
    schema: Schema,
    typing: LogicalTypeSet,
    plans: Plans,
}

enum Plans {
    /// Messages are written with the table's schema.
    Own(Plan),
    ById(Writers<Plan>),
}

impl Reader {
    /// `is_event`: messages are Debezium's events.
    pub fn new(
        text: &str,
        is_framed: bool,
        is_event: bool,
        typing: LogicalTypeSet,
    ) -> Result<(Reader, Shape), Error> {
        let whole = parse_own(text, typing)?;
        columns::check_nesting(&whole)?;
        let (schema, shape) = if is_event {
            columns::event(&whole)?
        } else {
            (whole.clone(), columns::shape(&whole, whole.root))
        };
        let plans = if is_framed {
            Plans::ById(Writers::new())
        } else {
            Plans::Own(Plan::new(whole, &schema)?)
        };
        Ok((
            Reader {
                schema,
                typing,
                plans,
            },
            shape,
        ))
    }

    pub fn add_schema(&mut self, id: u32, writer: &Registered) -> Option<Result<(), Error>> {
        let Plans::ById(plans) = &mut self.plans else {
            return None;
        };
        let writer = Schema::parse(writer, self.typing);
        let outcome = writer.as_ref().map(drop).map_err(Error::clone);
        plans.insert(
            id,
            writer.and_then(|writer| Plan::new(writer, &self.schema)),
        );
        Some(outcome)
    }

    pub fn read<'a>(
        &'a self,
        bytes: &'a [u8],
        arena: &'a RowArena,
    ) -> Result<Read<Value<'a>>, Error> {
        let mut input = Input(bytes);
        let plan = match &self.plans {
            Plans::Own(plan) => plan,
            Plans::ById(plans) => {
                let id = input.schema_id()?;
                match plans.get(id)? {
                    Some(plan) => plan,
                    None => return Ok(Read::NeedsSchema(id)),
                }
            }
        };
        read::message(plan, input, arena).map(Read::Found)
    }
}
