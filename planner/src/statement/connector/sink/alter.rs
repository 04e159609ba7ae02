//! ALTER SINK.

use super::{check_key_stays, key_names, options, places_of, sent_columns, sinkable};
use crate::plans::{AlterPlan, DdlPlan, Plan};
use crate::session::SessionView;
use catalog::sink::SinkKind;
use catalog::{Column, Item, ItemKind, Sink};
use repr::{SqlError, SqlState};
use syntax::ast::{ObjectKind, SinkChange};
use syntax::name::Name;

pub(crate) fn alter_sink(
    session: &SessionView<'_>,
    item: &Item,
    change: &SinkChange,
) -> Result<Plan, SqlError> {
    let mut sink = item.sink().ok_or_else(SqlError::conflict)?.clone();
    match change {
        SinkChange::SetFrom(relation) => {
            return set_from(session, item, sink, &Name::new(relation)?);
        }
        SinkChange::Set(list) => options::set(session, &mut sink, list)?,
        SinkChange::Reset(list) => options::reset(&mut sink, list)?,
        SinkChange::Pause => {
            options::check_level(session, "pausing a sink")?;
            sink.options.is_paused = true;
        }
        SinkChange::Resume => sink.options.is_paused = false,
        SinkChange::Skip(change) => {
            options::check_level(session, "SKIP CHANGE")?;
            if sink.kind() != SinkKind::Http {
                return Err(SqlError::unsupported(
                    "SKIP CHANGE for a sink to PostgreSQL or Kafka",
                    "Follow the hint in mz_internal.mz_sink_statuses.",
                ));
            }
            sink.options.skipped_change = Some(change.clone());
        }
    }
    let updates = vec![updated(session, item, sink)];
    Ok(Plan::Ddl(DdlPlan::Alter(AlterPlan::of_items(
        ObjectKind::Sink,
        item.id,
        updates,
    ))))
}

/// Gives a sink another relation, with the same names in its key.
fn set_from(
    session: &SessionView<'_>,
    item: &Item,
    mut sink: Sink,
    relation: &Name,
) -> Result<Plan, SqlError> {
    let from = sinkable(session, relation)?;
    let mut sent = sent_columns(from)?;
    if !sink.is_mirror() {
        options::check_level(session, "SET FROM for a sink to Kafka or HTTP")?;
        sent = columns_for_both(&sink.sent, sent)?;
    }
    sink.encoding.key = places_of(&key_names(&sink), &sent)?;
    check_key_stays(session.catalog, item, from)?;
    (sink.from, sink.sent) = (from.id, sent);
    Ok(Plan::Ddl(DdlPlan::CreateSink(Box::new(updated(
        session, item, sink,
    )))))
}

/// Columns that can hold the rows of the old and of the new relation, since the difference has both.
fn columns_for_both(old: &[Column], mut new: Vec<Column>) -> Result<Vec<Column>, SqlError> {
    for (at, column) in old.iter().enumerate() {
        let fits = |new: &&mut Column| new.name == column.name && new.ty.same_base(&column.ty);
        let Some(new) = new.get_mut(at).filter(fits) else {
            let message = format!(
                "column {} of the new relation must have the name and the type of the sink's column \"{}\"",
                at + 1,
                column.name
            );
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint("A sink to Kafka or HTTP can get further columns only at the end."));
        };
        new.nullable |= column.nullable;
    }
    for added in &mut new[old.len()..] {
        added.nullable = true;
    }
    Ok(new)
}

fn updated(session: &SessionView<'_>, item: &Item, sink: Sink) -> Item {
    let mut item = Item {
        depends_on: [sink.from, sink.connection]
            .into_iter()
            .chain(sink.registry)
            .collect(),
        kind: ItemKind::Sink(Box::new(sink)),
        ..item.clone()
    };
    item.create_sql = crate::statement::create_sql(session.catalog, &item);
    item
}
