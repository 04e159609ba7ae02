//! Reads Protobuf.
//!
//! `compile.rs` makes descriptors of `.proto` texts. `plan.rs` turns those of one message type into
//! tables, once, and `read.rs` reads each message by them. Fields are found by their numbers, so a
//! writer's schema is needed only to tell which type a message has. Debezium's rows are the
//! exception: Kafka Connect numbers fields by their places, which change when a column is dropped,
//! so each writer's numbers are looked up by name.

mod built_in;
mod compile;
mod plan;
mod read;

pub use compile::is_protobuf_of_level_1;

use catalog::topic::Format;
use prost_reflect::{DescriptorPool, FileDescriptor, Kind, MessageDescriptor};
use repr::RowArena;

use crate::logical::LogicalTypeSet;
use crate::part::{Read, Role, Shape, Writers};
use crate::value::{DEPTH_MAX, Value};
use crate::wire::Input;
use crate::{Error, Registered, debezium};
use plan::{Numbers, Plan};

/// The format of framed messages of a type in this `.proto` text: the one named, or the first.
///
/// # Errors
/// If the text does not compile, or has no such message.
pub fn protobuf_format(schema: &Registered, message: Option<&str>) -> Result<Format, Error> {
    let file = compile::compile(schema)?;
    let pool = file.parent_pool();
    let message = match message {
        Some(name) => {
            let in_package = pool.get_message_by_name(&format!("{}.{name}", file.package_name()));
            find(pool, name).or_else(|error| in_package.ok_or(error))?
        }
        None => (file.messages().next())
            .ok_or_else(|| Error::new("the Protobuf schema has no message"))?,
    };
    Ok(Format::Protobuf {
        descriptors: pool.encode_to_vec(),
        message: message.full_name().to_owned(),
        is_framed: true,
    })
}

fn find(pool: &DescriptorPool, name: &str) -> Result<MessageDescriptor, Error> {
    pool.get_message_by_name(name).ok_or_else(|| {
        Error::new(format!("the Protobuf schema has no message \"{name}\""))
            .with_hint("Give the name with its package, as in shop.Order.")
    })
}

/// Whether the message is Debezium's event from a database whose times are durations. Its `source`
/// has lost its package, but only a binary log has these fields.
pub(crate) fn has_long_times(descriptors: &[u8], message: &str) -> bool {
    let pool = DescriptorPool::decode(descriptors).ok();
    let source = pool.and_then(|pool| {
        pool.get_message_by_name(message)?
            .get_field_by_name(debezium::SOURCE)
    });
    let Some(Kind::Message(source)) = source.map(|field| field.kind()) else {
        return false;
    };
    (["server_id", "file", "pos"].iter()).all(|name| source.get_field_by_name(name).is_some())
}

pub(crate) struct Reader {
    plan: Plan,
    frame: Option<Frame>,
}

/// The message type that the frame of a message must name.
struct Frame {
    name: String,
    matches_names: bool,
    writers: Writers<Writer>,
}

struct Writer {
    file: FileDescriptor,
    /// `None`: those of the table's schema.
    numbers: Option<Numbers>,
}

impl Reader {
    pub fn new(
        descriptors: &[u8],
        message: &str,
        is_framed: bool,
        role: Role,
        typing: LogicalTypeSet,
    ) -> Result<(Reader, Shape), Error> {
        let pool = DescriptorPool::decode(descriptors)
            .map_err(|error| Error::new(format!("invalid Protobuf descriptors: {error}")))?;
        let message = find(&pool, message)?;
        let (plan, shape) = Plan::new(&message, role == Role::DebeziumValue, typing)?;
        let frame = is_framed.then(|| Frame {
            name: message.full_name().to_owned(),
            matches_names: typing != LogicalTypeSet::Basic
                && matches!(role, Role::DebeziumKey | Role::DebeziumValue),
            writers: Writers::new(),
        });
        Ok((Reader { plan, frame }, shape))
    }

    pub fn add_schema(&mut self, id: u32, writer: &Registered) -> Option<Result<(), Error>> {
        let frame = self.frame.as_mut()?;
        let file = compile::compile(writer);
        let writer = file.clone().and_then(|file| {
            let message = file.parent_pool().get_message_by_name(&frame.name);
            let message = message.filter(|_| frame.matches_names);
            let numbers = message
                .map(|message| self.plan.numbers_by_name(&message))
                .transpose()?;
            Ok(Writer { file, numbers })
        });
        frame.writers.insert(id, writer);
        Some(file.map(drop))
    }

    pub fn read<'a>(
        &'a self,
        bytes: &'a [u8],
        arena: &'a RowArena,
    ) -> Result<Read<Value<'a>>, Error> {
        let (mut input, mut numbers) = (Input(bytes), &self.plan.numbers);
        if let Some(frame) = &self.frame {
            let id = input.schema_id()?;
            let indexes = read_indexes(&mut input)?;
            // Indexes count in the writer's file: the first type of any file has the same ones.
            let Some(writer) = frame.writers.get(id)? else {
                return Ok(Read::NeedsSchema(id));
            };
            frame.check(&writer.file, &indexes)?;
            numbers = writer.numbers.as_ref().unwrap_or(numbers);
        }
        read::message(&self.plan, numbers, input.0, arena).map(Read::Found)
    }
}

impl Frame {
    fn check(&self, file: &FileDescriptor, indexes: &[i64]) -> Result<(), Error> {
        let mut indexes = (indexes.iter()).map(|index| usize::try_from(*index).ok());
        let outermost = indexes.next().and_then(|at| file.messages().nth(at?));
        let found = indexes.fold(outermost, |outer, at| outer?.child_messages().nth(at?));
        match found.as_ref().map(MessageDescriptor::full_name) {
            Some(name) if name == self.name => Ok(()),
            Some(name) => Err(Error::new(format!(
                "the message has type {name}, not {}",
                self.name
            ))
            .with_hint("A table reads messages of one type.")),
            None => Err(Error::new("the message names a type that its schema lacks")),
        }
    }
}

fn read_indexes(input: &mut Input<'_>) -> Result<Vec<i64>, Error> {
    match usize::try_from(input.zigzag()?) {
        // The short form of the first message in a file.
        Ok(0) => Ok(vec![0]),
        Ok(count @ ..=DEPTH_MAX) => (0..count).map(|_| input.zigzag()).collect(),
        _ => Err(Error::new(
            "the indexes of the message's type are not valid",
        )),
    }
}
