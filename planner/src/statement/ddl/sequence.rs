//! CREATE SEQUENCE and ALTER SEQUENCE.
//!
//! `column` makes the sequences of serial and identity columns, `calls` takes calls of `nextval`
//! out of plans, and [`text`] has the texts in which defaults and sequences are stored and shown.

pub(crate) mod column;
pub(super) mod options;
pub mod text;

pub use options::check_restart;

use super::temporary::{TemporaryPlan, check_move};
use crate::names::Relation;
use crate::plans::{CreateItemPlan, DdlPlan, Plan};
use crate::session::SessionView;
use crate::statement::ddl::alter::owner::owner_named;
use crate::statement::ddl::table::check_free;
use crate::statement::ddl::taken::taken_names;
use crate::statement::ddl::temporary::schema_of_new;
use catalog::{Catalog, Item, ItemKind, Sequence, SequenceOwner, Subject};
use options::Options;
use repr::{Feature, GlobalId, Notice, RoleId, SchemaId, SqlError, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::sql::ObjectName;
use syntax::ast::{AlterSequence, CreateSequence, SequenceChange};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::ddl::sequence::split_column;
use syntax::parse::fold;

/// ALTER SEQUENCE.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterSequencePlan {
    /// With its new definition.
    pub item: Item,
    /// RESTART: the next number.
    pub restart: Option<i64>,
    /// Whether numbers depend on what has changed.
    pub redefined: bool,
}

impl AlterSequencePlan {
    /// With these options. The owner stays.
    pub(crate) fn new(old: &Item, options: &Options) -> Result<AlterSequencePlan, SqlError> {
        let sequence = options.define(old.sequence())?;
        let restart = options.restart.map(|at| at.unwrap_or(sequence.start));
        if let Some(at) = restart {
            check_restart(&sequence, at)?;
        }
        let mut item = Item::clone(old);
        item.kind = ItemKind::Sequence(sequence);
        Ok(AlterSequencePlan {
            item,
            restart,
            redefined: options.redefine(),
        })
    }
}

pub(crate) fn create_sequence(
    session: &SessionView<'_>,
    create: &CreateSequence,
    temporary: bool,
) -> Result<Plan, SqlError> {
    check_level(session.catalog)?;
    let name = Name::new(&create.name)?;
    let schema = schema_of_new(session, &name, temporary)?.id;
    let (if_not_exists, tag) = (create.if_not_exists, "CREATE SEQUENCE");
    if let Some(plan) = check_free(session, schema, &name, if_not_exists, tag)? {
        return Ok(plan);
    }
    let options = Options::without_name(&create.options)?;
    if options.restart.is_some() {
        return Err(unsupported_feature("RESTART in CREATE SEQUENCE")
            .with_hint("START WITH gives the first number."));
    }
    let mut sequence = options.define(None)?;
    if let Some(owned_by) = &options.owned_by {
        // As in PostgreSQL, this comes before what is wrong with the table.
        session.guard()?.check_creates_in(schema)?;
        sequence.owner = sequence_owner(session, owned_by.as_ref(), schema)?;
    }
    let id = GlobalId(session.catalog.next_id);
    let item = item(id, schema, name.name, session.role()?.id, sequence);
    Ok(Plan::Ddl(DdlPlan::CreateSequence(CreateItemPlan {
        item,
        replaces: None,
        security: None,
        notices: vec![],
        with: vec![],
        rules: vec![],
        temporary: TemporaryPlan::default(),
    })))
}

/// The column in OWNED BY; `None` for NONE.
fn sequence_owner(
    session: &SessionView<'_>,
    name: Option<&ObjectName>,
    schema: SchemaId,
) -> Result<Option<SequenceOwner>, SqlError> {
    let Some(name) = name else { return Ok(None) };
    let Some((table, column)) = split_column(name) else {
        return Err(
            SqlError::new(SqlState::SYNTAX_ERROR, "invalid OWNED BY option")
                .with_hint("Specify OWNED BY table.column or OWNED BY NONE."),
        );
    };
    let table = Name::new(&table)?;
    let relation = session.resolve(&table).map_err(without_position)?;
    let owner = match &relation {
        Relation::Item(item) if matches!(item.kind, ItemKind::Table(_)) => item,
        Relation::Item(_) | Relation::Builtin(_) => {
            let message = format!(
                "sequence cannot be owned by relation \"{}\"",
                relation.name()
            );
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
    };
    // The sequence would belong to the table's owner, and be dropped with the table.
    let guard = session.guard()?;
    if guard.check_owner(Subject::Item(owner.id)).is_err() {
        let message = "sequence must have same owner as table it is linked to";
        return Err(SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            message,
        ));
    }
    if owner.schema != schema {
        let message = "sequence must be in same schema as table it is linked to";
        return Err(SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            message,
        ));
    }
    let column = fold(&column);
    let columns = owner.columns().unwrap_or_default();
    let place = columns.iter().position(|c| c.name == column);
    let place = place.ok_or_else(|| {
        let message = format!(
            "column \"{column}\" of relation \"{}\" does not exist",
            owner.name
        );
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })?;
    Ok(Some(SequenceOwner {
        table: owner.id,
        column: place,
        identity: None,
    }))
}

pub(crate) fn alter_sequence(
    session: &SessionView<'_>,
    alter: &AlterSequence,
) -> Result<Plan, SqlError> {
    let name = Name::new(&alter.name)?;
    let found = session.resolve(&name).map_err(without_position);
    let old = match found {
        Ok(Relation::Item(item)) if item.sequence().is_some() => item,
        Ok(relation) => {
            let message = format!("\"{}\" is not a sequence", relation.name());
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        Err(e) if alter.if_exists && e.is_missing_object() => {
            let message = format!("{}, skipping", e.message);
            return Ok(Plan::NoOp {
                tag: "ALTER SEQUENCE".to_owned(),
                notices: vec![Notice::plain(message)],
            });
        }
        Err(e) => return Err(e),
    };
    let mut plan = AlterSequencePlan {
        item: Item::clone(old),
        restart: None,
        redefined: false,
    };
    match &alter.change {
        SequenceChange::Options(options) => {
            let options = Options::without_name(options)?;
            plan = AlterSequencePlan::new(old, &options)?;
            if let Some(owned_by) = &options.owned_by {
                check_unlinked(
                    session,
                    old,
                    "cannot change ownership of identity sequence",
                    true,
                )?;
                if let ItemKind::Sequence(sequence) = &mut plan.item.kind {
                    sequence.owner = sequence_owner(session, owned_by.as_ref(), old.schema)?;
                    plan.item.depends_on = owner_of(sequence);
                }
            }
        }
        SequenceChange::Owner(role) => {
            let message = format!("cannot change owner of sequence \"{}\"", old.name);
            check_unlinked(session, old, &message, false)?;
            plan.item.owner = owner_named(session, role)?;
        }
        SequenceChange::Schema(schema) => {
            let message = "cannot move an owned sequence into another schema";
            check_unlinked(session, old, message, false)?;
            let schema = session.schema(&fold(schema))?;
            check_move(session.catalog, old, schema)?;
            let schema = schema.id;
            if schema != old.schema && taken_names(session, schema).contains(&old.name) {
                let message = format!("relation \"{}\" already exists in schema", old.name);
                return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
            }
            plan.item.schema = schema;
        }
    }
    Ok(Plan::Ddl(DdlPlan::AlterSequence(Box::new(plan))))
}

/// 0A000 if the sequence belongs to a column, or with `identity` to an identity column.
fn check_unlinked(
    session: &SessionView<'_>,
    item: &Item,
    message: &str,
    identity: bool,
) -> Result<(), SqlError> {
    let owner = item.sequence().and_then(|sequence| sequence.owner);
    let linked = owner.filter(|owner| !identity || owner.identity.is_some());
    let Some(table) = linked.and_then(|owner| session.catalog.item(owner.table)) else {
        return Ok(());
    };
    let detail = format!(
        "Sequence \"{}\" is linked to table \"{}\".",
        item.name, table.name
    );
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail))
}

/// 2BP01 for the sequence of an identity column: CASCADE does not help.
pub(crate) fn check_not_identity(session: &SessionView<'_>, item: &Item) -> Result<(), SqlError> {
    let owner = item.sequence().and_then(|sequence| sequence.owner);
    let Some(owner) = owner.filter(|owner| owner.identity.is_some()) else {
        return Ok(());
    };
    let table = session.catalog.item(owner.table);
    let Some(ItemKind::Table(columns)) = table.map(|table| &table.kind) else {
        return Ok(());
    };
    let column = columns
        .columns
        .get(text::owner_column(columns, item.id, owner));
    let column = column.map_or("", |column| &column.name);
    let column = format!("column {column} of table {}", table.map_or("", |t| &t.name));
    let message = format!(
        "cannot drop sequence {} because {column} requires it",
        item.name
    );
    Err(
        SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_hint(format!("You can drop {column} instead.")),
    )
}

/// The sequences that start again with TRUNCATE ... RESTART IDENTITY.
pub(super) fn owned_sequences(session: &SessionView<'_>, tables: &[GlobalId]) -> Vec<GlobalId> {
    let of_table = |table: &GlobalId| session.catalog.sequences_of(*table);
    let owned = tables.iter().flat_map(of_table);
    owned.map(|(item, _, _)| item.id).collect()
}

/// PostgreSQL names no position here.
fn without_position(mut error: SqlError) -> SqlError {
    error.position = None;
    error
}

/// Nodes of the first release cannot read sequences.
pub(super) fn check_level(catalog: &Catalog) -> Result<(), SqlError> {
    if !catalog.level.has(Feature::Sequences) {
        Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "sequences cannot be used until all nodes run this release",
        )
        .with_hint("SHOW NODES lists the version that each node runs."))
    } else {
        Ok(())
    }
}

/// The table that owns the sequence, if any. Dropping it drops the sequence.
fn owner_of(sequence: &Sequence) -> BTreeSet<GlobalId> {
    sequence.owner.iter().map(|owner| owner.table).collect()
}

fn item(id: GlobalId, schema: SchemaId, name: String, owner: RoleId, sequence: Sequence) -> Item {
    Item {
        id,
        schema,
        name,
        owner,
        // Shown as it is then: its names may change.
        create_sql: String::new(),
        depends_on: owner_of(&sequence),
        version: 1,
        kind: ItemKind::Sequence(sequence),
    }
}

/// Tables whose defaults call one of these sequences and that are not dropped with them, each with
/// those columns.
pub(super) fn users(catalog: &Catalog, dropped: &[GlobalId]) -> Vec<(Arc<Item>, Vec<usize>)> {
    let is_sequence = |id: &&GlobalId| catalog.item(**id).is_some_and(|i| i.sequence().is_some());
    let sequences: Vec<GlobalId> = dropped.iter().filter(is_sequence).copied().collect();
    if sequences.is_empty() {
        return vec![];
    }
    let items = catalog
        .items
        .values()
        .filter(|item| !dropped.contains(&item.id));
    let used = items.filter_map(|item| {
        let ItemKind::Table(table) = &item.kind else {
            return None;
        };
        let calls = |sql: &str| text::relations_in(sql).any(|id| sequences.contains(&id));
        let defaults = table.defaults.iter().filter(|default| calls(&default.sql));
        let columns: Vec<usize> = defaults.map(|default| default.column).collect();
        (!columns.is_empty()).then(|| (Arc::clone(item), columns))
    });
    used.collect()
}
