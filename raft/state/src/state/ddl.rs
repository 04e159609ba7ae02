//! Catalog operations. If one of them is refused, the caller undoes all. Those that need nothing but
//! the catalog are in crate `catalog_ops`.

use fault_injection::Bug;
use std::sync::Arc;

use repr::{Feature, GlobalId, Level, Row, ShardId, SqlType, Timestamp};
use table_engine::shard::ROW_OVERHEAD_BYTES;
use table_engine::shard::{KeySpace, Shard};

use super::{State, THRESHOLDS};
use crate::command::{CatalogOp, Outcome};
use catalog::{Catalog, Item, ItemKind, KeyConstraint, Plan, Sequence, Subject, Table};
use catalog_ops::{AssignedIds, CatalogOpError, check_name_is_free};
use catalog_ops::{
    comments, externals, functions, items, logins, namespaces, privileges, roles, rules, temporary,
    types,
};

impl From<CatalogOpError> for Outcome {
    fn from(refusal: CatalogOpError) -> Outcome {
        match refusal {
            CatalogOpError::CatalogMoved => Outcome::CatalogMoved,
            CatalogOpError::NameTaken { name } => Outcome::NameTaken { name },
            CatalogOpError::Invalid { reason } => Outcome::Invalid { reason },
        }
    }
}

pub(super) fn invalid(reason: impl Into<String>) -> Outcome {
    Outcome::Invalid {
        reason: reason.into(),
    }
}

impl State {
    pub(super) fn catalog_ops(&mut self, ops: &[CatalogOp], ts: Timestamp) -> Result<(), Outcome> {
        let mut ids = AssignedIds::after(&self.catalog);
        ops.iter()
            .try_for_each(|op| self.catalog_op(op, ts, &mut ids))?;
        if !ops.iter().any(CatalogOp::changes_catalog) {
            return Ok(());
        }
        comments::forget_comments(self.catalog_mut());
        self.drop_replacements(|_| false);
        let version = self.applied;
        let changes_rights = ops.iter().any(CatalogOp::changes_rights);
        let catalog = self.catalog_mut();
        catalog.version = version;
        if changes_rights {
            Arc::make_mut(&mut catalog.grants).set_changed(version);
        }
        catalog.next_id = catalog.next_id.max(ids.next_free());
        Ok(())
    }

    pub(crate) fn raise_level(&mut self, level: Level) {
        let version = self.applied;
        let catalog = self.catalog_mut();
        catalog.level = level;
        // Plans belong to a feature level. The new catalog version stops the use of plans made for
        // the old one.
        catalog.version = version;
    }

    pub(crate) fn catalog_mut(&mut self) -> &mut Catalog {
        Arc::make_mut(&mut self.catalog)
    }

    fn catalog_op(
        &mut self,
        op: &CatalogOp,
        ts: Timestamp,
        ids: &mut AssignedIds,
    ) -> Result<(), Outcome> {
        match op {
            CatalogOp::CreateDatabase(database) => {
                namespaces::create_database(self.catalog_mut(), database, ids)?
            }
            CatalogOp::UpdateDatabase(database) => {
                namespaces::update_database(self.catalog_mut(), database)?
            }
            CatalogOp::DropDatabase(id) => namespaces::drop_database(self.catalog_mut(), *id)?,
            CatalogOp::CreateSchema(schema) => {
                namespaces::create_schema(self.catalog_mut(), schema, ids)?
            }
            CatalogOp::UpdateSchema(schema) => {
                namespaces::update_schema(self.catalog_mut(), schema)?
            }
            CatalogOp::DropSchema(id) => namespaces::drop_schema(self.catalog_mut(), *id)?,
            CatalogOp::CreateTemporarySchema { schema, session } => {
                temporary::create_temporary_schema(self.catalog_mut(), schema, *session, ids)?
            }

            CatalogOp::CreateItem(item) => self.create_item(item, ts, ids)?,
            CatalogOp::UpdateItem(item) => self.update_item(item, ts)?,
            CatalogOp::ChangeTable { item, added, fills } => {
                self.change_table(item, added, fills.then_some(ts), ts, ids)?
            }
            CatalogOp::RenameItem { id, name } => {
                items::rename_item(self.catalog_mut(), *id, name)?
            }
            CatalogOp::DropItems(list) => self.drop_items(list)?,
            CatalogOp::SetRules { table, rules } => {
                rules::set_rules(self.catalog_mut(), *table, rules, ids)?
            }
            CatalogOp::Retain { item, for_us } => self.retain(*item, *for_us)?,
            CatalogOp::SetTimestampInterval { source, us } => {
                self.catalog.item(*source).ok_or(Outcome::CatalogMoved)?;
                let properties = &mut self.catalog_mut().properties;
                properties.change(*source, |of| of.timestamp_interval_us = *us);
            }
            CatalogOp::OnCommit { table, action } => {
                temporary::set_on_commit(self.catalog_mut(), *table, *action)?
            }
            CatalogOp::SetSequence { sequence, to } => self.set_sequence(*sequence, *to)?,
            CatalogOp::Comment { on, text } => {
                comments::set_comment(self.catalog_mut(), on, text.as_ref())?
            }

            CatalogOp::WantReplans { items, examined } => self.want_replans(items, *examined)?,
            CatalogOp::BeginReplan { item, next } => {
                ids.take(next.dataflow.0)?;
                self.begin_replan(*item, next, ts)?;
            }
            CatalogOp::EndReplan { item, takes_over } => self.end_replan(*item, *takes_over, ts)?,
            CatalogOp::ForgetDataflow(id) => self.forget_dataflow(*id)?,
            CatalogOp::BeginReplacement {
                session,
                replacement,
            } => self.begin_replacement(*session, replacement, ts, ids)?,
            CatalogOp::EndReplacement {
                session,
                statement,
                takes_over,
            } => self.end_replacement(*session, *statement, *takes_over, ts)?,

            CatalogOp::CreateCluster(cluster) => self.create_cluster(cluster, ids)?,
            CatalogOp::UpdateCluster(cluster) => self.update_cluster(cluster)?,
            CatalogOp::DropCluster(id) => self.drop_cluster(*id)?,
            CatalogOp::KeepReplicas(id) => self.keep_replicas(*id)?,
            CatalogOp::SizeByNodes(id) => self.members.size_by_nodes(*id),
            CatalogOp::SetSize { cluster, size } => self.set_size(*cluster, size.as_ref())?,
            CatalogOp::SetProcesses { cluster, processes } => {
                self.set_processes(*cluster, *processes)?
            }
            CatalogOp::AllowNodes { cluster, nodes } => self.allow_nodes(*cluster, nodes)?,

            CatalogOp::CreateType(ty) => types::create_type(self.catalog_mut(), ty, ids)?,
            CatalogOp::ChangeType(ty) => types::change_type(self.catalog_mut(), ty, ids)?,
            CatalogOp::DropTypes(list) => types::drop_types(self.catalog_mut(), list)?,
            CatalogOp::PutFunction(function) => {
                functions::put_function(self.catalog_mut(), function, ids)?
            }
            CatalogOp::DropFunctions(list) => functions::drop_functions(self.catalog_mut(), list)?,
            CatalogOp::PutTextObject(object) => {
                catalog_ops::text_objects::put_text_object(self.catalog_mut(), object, ids)?
            }
            CatalogOp::DropTextObjects(list) => {
                catalog_ops::text_objects::drop_text_objects(self.catalog_mut(), list)?
            }
            CatalogOp::PutExternal(external) => {
                externals::put_external(self.catalog_mut(), external, ids)?
            }
            CatalogOp::DropExternals(list) => externals::drop_externals(self.catalog_mut(), list)?,

            CatalogOp::CreateRole(role) => roles::create_role(self.catalog_mut(), role, ids)?,
            CatalogOp::SetRole { role, details } => {
                roles::set_role(self.catalog_mut(), role, details)?
            }
            CatalogOp::DropRole(id) => roles::drop_role(self.catalog_mut(), *id)?,
            CatalogOp::SetMembership { member, of, terms } => {
                roles::set_membership(self.catalog_mut(), *member, *of, *terms)?
            }
            CatalogOp::SetSettings { of, values } => {
                roles::set_settings(self.catalog_mut(), of, values)?
            }
            CatalogOp::SetLoginRule { number, rule } => {
                logins::set_login_rule(self.catalog_mut(), *number, rule.clone())?
            }
            CatalogOp::SetAccessToken { hash, token } => {
                logins::set_access_token(self.catalog_mut(), hash, token.as_ref())?
            }
            CatalogOp::AllowConnections { database, allowed } => {
                logins::allow_connections(self.catalog_mut(), *database, *allowed)?
            }
            CatalogOp::SetTemplate {
                database,
                is_template,
            } => logins::set_template(self.catalog_mut(), *database, *is_template)?,
            CatalogOp::SetOwner { on, owner } => {
                privileges::set_owner(self.catalog_mut(), *on, *owner)?
            }
            CatalogOp::SetGrants { on, grants } => {
                privileges::set_grants(self.catalog_mut(), *on, grants)?
            }
            CatalogOp::SetDefaultGrants { of, grants } => {
                privileges::set_default_grants(self.catalog_mut(), *of, grants.as_deref())?
            }
            CatalogOp::SetSecurity { relation, security } => {
                privileges::set_security(self.catalog_mut(), *relation, security, ids)?
            }
            CatalogOp::SetTriggers { relation, triggers } => {
                catalog_ops::triggers::set_triggers(self.catalog_mut(), *relation, triggers, ids)?;
                // Writers that were planned with the old triggers must not commit.
                let item = self
                    .catalog
                    .item(*relation)
                    .cloned()
                    .ok_or(Outcome::CatalogMoved)?;
                if !Bug::TriggersKeepVersion.is_active() {
                    self.update_item(&item, ts)?
                }
            }
            CatalogOp::Audit(events) => {
                for event in events {
                    self.audit.add(ts, event.clone());
                }
            }

            // The transaction does these when the catalog is as it wants.
            CatalogOp::Lock(_) | CatalogOp::Unlock(_) | CatalogOp::Notify(_) => {}
        }
        Ok(())
    }

    fn create_item(
        &mut self,
        item: &Item,
        ts: Timestamp,
        ids: &mut AssignedIds,
    ) -> Result<(), Outcome> {
        ids.take(item.id.0)?;
        self.check_references(item)?;
        check_name_is_free(
            self.catalog.item_by_name(item.schema, &item.name).is_some(),
            &item.name,
        )?;
        let mut item = item.clone();
        match &mut item.kind {
            ItemKind::Table(table) => table.keys.iter().try_for_each(|key| ids.take(key.id.0))?,
            ItemKind::Sequence(sequence) => {
                check_sequence(sequence)?;
                self.begin_sequence(item.id, sequence);
            }
            ItemKind::Sink(sink) => sink.as_of = ts,
            ItemKind::Source(_)
            | ItemKind::View(_)
            | ItemKind::MaterializedView(_)
            | ItemKind::Index(_) => {}
        }
        if let Some(shard) = item.shard() {
            let spaces = KeySpace::of_item(&item)
                .ok_or_else(|| invalid("a key names a column that is not there"))?;
            let arity = item.columns().map_or(0, <[_]>::len);
            self.create_shard(&item, shard, arity, spaces, ts, ids)?;
        }
        let item = self.start_plan(item, ts)?;
        let catalog = self.catalog_mut();
        catalog
            .names
            .insert((item.schema, item.name.clone()), item.id);
        catalog.items.put(Arc::new(item));
        Ok(())
    }

    /// Everything that an item refers to must exist: it may have been dropped since planning.
    fn check_references(&self, item: &Item) -> Result<(), Outcome> {
        let catalog = &self.catalog;
        let there = catalog.schemas.contains_key(&item.schema)
            && catalog.can_own(item.owner)
            && item.depends_on.iter().all(|id| {
                let read = catalog.items.get(id);
                id.is_system()
                    || catalog.externals.get(*id).is_some()
                    || read.is_some_and(|read| temporary::outlives(&self.catalog, read, item))
            })
            && item
                .cluster()
                .is_none_or(|cluster| catalog.clusters.contains_key(&cluster))
            && item.plan().is_none_or(|plan| {
                plan.shards
                    .iter()
                    .all(|shard| self.shards.contains_key(shard))
            });
        if there {
            Ok(())
        } else {
            Err(Outcome::CatalogMoved)
        }
    }

    fn create_shard(
        &mut self,
        item: &Item,
        id: ShardId,
        arity: usize,
        spaces: Vec<KeySpace>,
        ts: Timestamp,
        ids: &mut AssignedIds,
    ) -> Result<(), Outcome> {
        if id.0 != item.id.0 {
            ids.take(id.0)?;
        }
        if self.shards.contains_key(&id) {
            return Err(Outcome::CatalogMoved);
        }
        self.shards.insert(
            id,
            Arc::new(Shard::new(id, arity, spaces.into(), ts, THRESHOLDS)),
        );
        Ok(())
    }

    /// Takes holds on the inputs of the item's dataflow, and sets its `as_of` in the same step.
    fn start_plan(&mut self, mut item: Item, ts: Timestamp) -> Result<Item, Outcome> {
        let Some(plan) = plan_mut(&mut item) else {
            return Ok(item);
        };
        let incarnation = self
            .members
            .cluster_incarnation(&self.catalog, plan.cluster)
            .ok_or(Outcome::CatalogMoved)?;
        plan.as_of = ts;
        if !Bug::DataflowWithoutHolds.is_active() {
            self.holds.take(plan, incarnation, ts);
        }
        Ok(item)
    }

    fn update_item(&mut self, item: &Item, ts: Timestamp) -> Result<(), Outcome> {
        let old = self
            .catalog
            .item(item.id)
            .cloned()
            .ok_or(Outcome::CatalogMoved)?;
        self.check_references(item)?;
        if let ItemKind::Sequence(sequence) = &item.kind {
            check_sequence(sequence)?;
        }
        if self.changes_only_text(item) {
            self.catalog_mut().items.put(Arc::new(item.clone()));
            return Ok(());
        }
        if !same_storage(&old, item) {
            return Err(invalid(format!(
                "the stored columns or keys of {} cannot change",
                item.id
            )));
        }
        self.replace_item(old, item, ts)
    }

    /// Replaces a table by one with other columns or keys.
    fn change_table(
        &mut self,
        item: &Item,
        added: &Row,
        filled: Option<Timestamp>,
        ts: Timestamp,
        ids: &mut AssignedIds,
    ) -> Result<(), Outcome> {
        let old = self
            .catalog
            .item(item.id)
            .cloned()
            .ok_or(Outcome::CatalogMoved)?;
        self.check_references(item)?;
        let (ItemKind::Table(before), ItemKind::Table(after)) = (&old.kind, &item.kind) else {
            return Err(invalid(format!("{} is not a table", item.id)));
        };
        let arity = after.columns.len();
        let mut columns = before.columns.iter().zip(&after.columns);
        if before.shard != after.shard
            || before.columns.len() + added.arity() != arity
            || filled.is_none()
                && !columns.all(|(before, after)| stores_like(&before.ty, &after.ty))
        {
            return Err(invalid(format!(
                "the stored columns of {} cannot change like this",
                item.id
            )));
        }
        let is_new = |key: &&KeyConstraint| before.keys.iter().all(|old| old.id != key.id);
        let mut new = after.keys.iter().filter(is_new);
        new.try_for_each(|key| ids.take(key.id.0))?;
        // A foreign key needs the key that it refers to. Those of the table itself may go later in
        // the transaction.
        let stays = |id| after.keys.iter().any(|key| key.id == id);
        let references = self.catalog.rules.references_to(item.id);
        let mut others = references.filter(|(from, _)| *from != item.id);
        if others.any(|(_, foreign)| !stays(foreign.key)) {
            return Err(Outcome::CatalogMoved);
        }
        drop(others);
        let spaces = KeySpace::of_table(after)
            .ok_or_else(|| invalid("a key names a column that is not there"))?;
        let shard = self.shards.get_mut(&after.shard);
        let shard = Arc::make_mut(shard.ok_or(Outcome::CatalogMoved)?);
        let layout = shard.layout().with(shard.arity(), added, filled);
        shard.change(arity, layout, spaces.clone());
        self.stages.adapt(shard, &spaces);
        if !added.is_empty() {
            let indexes = self.catalog.indexes_on(item.id).map(|(index, _)| index.id);
            let indexes: Vec<GlobalId> = indexes.collect();
            indexes
                .iter()
                .for_each(|index| self.drop_next_dataflow(*index));
            self.catalog_mut().properties.mark_narrow(indexes);
        }
        self.replace_item(old, item, ts)
    }

    /// Whether an update of a table changes nothing but its SQL text, as VALIDATE CONSTRAINT does.
    /// Writers do not depend on the text, so the table keeps its version. An update without any
    /// change asks for a new version.
    pub fn changes_only_text(&self, new: &Item) -> bool {
        self.catalog.level.has(Feature::TableLocks)
            && matches!(new.kind, ItemKind::Table(_))
            && self.catalog.item(new.id).is_some_and(|old| {
                old.create_sql != new.create_sql
                    && **old
                        == Item {
                            create_sql: old.create_sql.clone(),
                            ..new.clone()
                        }
            })
    }

    fn replace_item(&mut self, old: Arc<Item>, item: &Item, ts: Timestamp) -> Result<(), Outcome> {
        if (item.schema, &item.name) != (old.schema, &old.name) {
            check_name_is_free(
                self.catalog.item_by_name(item.schema, &item.name).is_some(),
                &item.name,
            )?;
        }
        let mut item = match (old.plan(), item.plan()) {
            (Some(before), Some(after))
                if before.hash == after.hash && before.cluster == after.cluster =>
            {
                keep_as_of(item, before.as_of)
            }
            (_, _) => {
                self.drop_next_dataflow(item.id);
                self.catalog_mut()
                    .properties
                    .change(item.id, |of| of.is_narrow = false);
                self.start_plan(item.clone(), ts)?
            }
        };
        if let (Some(before), ItemKind::Sink(sink)) = (old.sink(), &mut item.kind) {
            super::sinks::note_update(before, sink, ts, self.catalog.level);
        }
        item.version = old.version + 1;
        privileges::change_owner(
            self.catalog_mut(),
            Subject::Item(item.id),
            old.owner,
            item.owner,
        );
        let catalog = self.catalog_mut();
        catalog.names.remove(&(old.schema, old.name.clone()));
        catalog
            .names
            .insert((item.schema, item.name.clone()), item.id);
        catalog.items.put(Arc::new(item));
        self.holds.release_unneeded_of(&self.catalog, &[old]);
        Ok(())
    }

    fn drop_items(&mut self, list: &[GlobalId]) -> Result<(), Outcome> {
        let mut dropped = vec![];
        for id in list {
            dropped.push(self.take_item(*id).ok_or(Outcome::CatalogMoved)?);
        }
        let is_used = |id: &GlobalId| self.catalog.dependents_of(*id).next().is_some();
        if list.iter().any(is_used) {
            return Err(Outcome::CatalogMoved);
        }
        rules::forget_rules_of(self.catalog_mut(), list)?;
        self.forget_storage_of(list, dropped);
        Ok(())
    }

    /// Removes an item from the catalog.
    pub(super) fn take_item(&mut self, id: GlobalId) -> Option<Arc<Item>> {
        let catalog = self.catalog_mut();
        let item = catalog.items.remove(&id)?;
        catalog.names.remove(&(item.schema, item.name.clone()));
        catalog.properties.remove(id);
        self.forget_switches(id);
        Some(item)
    }

    /// Removes what is stored about items that are no longer in the catalog.
    pub(super) fn forget_storage_of(&mut self, list: &[GlobalId], dropped: Vec<Arc<Item>>) {
        for shard in dropped.iter().filter_map(|item| item.shard()) {
            if let Some(gone) = self.shards.remove(&shard) {
                self.manifest.remove(gone.parts());
                self.stored_bytes -= gone.bytes + gone.rows() * ROW_OVERHEAD_BYTES;
            }
        }
        self.forget_sequences(list);
        self.forget_replans_of(&dropped);
        self.holds.release_unneeded_of(&self.catalog, &dropped);
        if !self.catalog.temporary.is_empty() {
            temporary::temporary_mut(self.catalog_mut()).forget_tables(list);
        }
    }
}

fn plan_mut(item: &mut Item) -> Option<&mut Plan> {
    match &mut item.kind {
        ItemKind::MaterializedView(view) => Some(&mut view.plan),
        ItemKind::Index(index) => Some(&mut index.plan),
        ItemKind::Table(_)
        | ItemKind::View(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => None,
    }
}

fn check_sequence(sequence: &Sequence) -> Result<(), Outcome> {
    if sequence.is_sound() {
        Ok(())
    } else {
        Err(invalid("a sequence that has no numbers"))
    }
}

fn keep_as_of(item: &Item, as_of: Timestamp) -> Item {
    let mut item = item.clone();
    if let Some(plan) = plan_mut(&mut item) {
        plan.as_of = as_of;
    }
    item
}

/// Whether values of both types are stored in the same way, up to those that a modifier excludes.
fn stores_like(before: &SqlType, after: &SqlType) -> bool {
    let is_text = |ty: &SqlType| matches!(ty, SqlType::Text | SqlType::Varchar(_));
    before.same_base(after) || is_text(before) && is_text(after)
}

fn stored_types(table: &Table) -> Vec<&SqlType> {
    table.columns.iter().map(|column| &column.ty).collect()
}

/// Whether both store the same rows with the same keys.
fn same_storage(old: &Item, new: &Item) -> bool {
    match (&old.kind, &new.kind) {
        (ItemKind::Table(old), ItemKind::Table(new)) => {
            old.shard == new.shard
                && stored_types(old) == stored_types(new)
                && KeySpace::of_table(old) == KeySpace::of_table(new)
        }
        (ItemKind::Source(old), ItemKind::Source(new)) => {
            old.shard == new.shard && old.columns == new.columns
        }
        (ItemKind::Sink(old), ItemKind::Sink(new)) => {
            old.shard == new.shard && [old.as_of, 0].contains(&new.as_of)
        }
        (_, _) => {
            let is_sequence = |item: &Item| item.sequence().is_some();
            old.shard().is_none() && new.shard().is_none() && is_sequence(old) == is_sequence(new)
        }
    }
}
