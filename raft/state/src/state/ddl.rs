//! Catalog operations. If one of them is refused, the caller undoes all.

use catalog::security::RelationSecurity;
use fault_injection::Bug;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use repr::{ClusterId, Feature, GlobalId, Level, NodeId, RoleId, Row, ShardId, SqlType, Timestamp};
use table_engine::shard::ROW_OVERHEAD_BYTES;
use table_engine::shard::{KeySpace, Shard};

use super::{State, THRESHOLDS};
use crate::command::{CatalogOp, Outcome};
use catalog::access::{Membership, RoleDetails};
use catalog::grants::{DefaultsOf, Grant, Grants};
use catalog::{
    Catalog, Cluster, ClusterDefinition, Database, Item, ItemKind, KeyConstraint, Plan, Role,
    Schema, Sequence, Subject, Table,
};

/// Ids that a transaction assigns. Each must be at least the next id of the catalog before the
/// transaction, and must be used only once.
pub(super) struct Ids {
    first: u64,
    taken: BTreeSet<u64>,
}

impl Ids {
    pub(super) fn take(&mut self, id: u64) -> Result<(), Outcome> {
        // Object ids are OIDs: 32 bits.
        if id < self.first || id > u64::from(u32::MAX) || !self.taken.insert(id) {
            return Err(Outcome::CatalogMoved);
        }
        Ok(())
    }
}

fn invalid(reason: impl Into<String>) -> Outcome {
    Outcome::Invalid {
        reason: reason.into(),
    }
}

fn free(taken: bool, name: &str) -> Result<(), Outcome> {
    if taken {
        Err(Outcome::NameTaken {
            name: name.to_owned(),
        })
    } else {
        Ok(())
    }
}

impl State {
    pub(super) fn catalog_ops(&mut self, ops: &[CatalogOp], ts: Timestamp) -> Result<(), Outcome> {
        let mut ids = Ids {
            first: self.catalog.next_id,
            taken: BTreeSet::new(),
        };
        ops.iter()
            .try_for_each(|op| self.catalog_op(op, ts, &mut ids))?;
        if !ops.iter().any(CatalogOp::changes_catalog) {
            return Ok(());
        }
        self.forget_comments();
        self.drop_replacements(|_| false);
        let version = self.applied;
        let changes_rights = ops.iter().any(CatalogOp::changes_rights);
        let catalog = self.catalog_mut();
        catalog.version = version;
        if changes_rights {
            Arc::make_mut(&mut catalog.grants).set_changed(version);
        }
        catalog.next_id = ids
            .taken
            .last()
            .map_or(catalog.next_id, |last| catalog.next_id.max(last + 1));
        Ok(())
    }

    /// Removes the comments and privileges on objects that no longer exist.
    pub(super) fn forget_comments(&mut self) {
        let catalog = &self.catalog;
        if !catalog.grants.are_all(|subject| catalog.has(subject)) {
            let mut grants = Grants::clone(&catalog.grants);
            grants.retain(|subject| catalog.has(subject));
            self.catalog_mut().grants = Arc::new(grants);
        }
        let catalog = &self.catalog;
        if !catalog.comments.keys().all(|subject| catalog.has(subject)) {
            let mut comments = BTreeMap::clone(&catalog.comments);
            comments.retain(|subject, _| catalog.has(subject));
            self.catalog_mut().comments = Arc::new(comments);
        }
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

    fn catalog_op(&mut self, op: &CatalogOp, ts: Timestamp, ids: &mut Ids) -> Result<(), Outcome> {
        match op {
            CatalogOp::CreateDatabase(database) => self.create_database(database, ids),
            CatalogOp::CreateSchema(schema) => self.create_schema(schema, ids),
            CatalogOp::CreateRole(role) => self.create_role(role, ids),
            CatalogOp::CreateCluster(cluster) => self.create_cluster(cluster, ids),
            CatalogOp::CreateItem(item) => self.create_item(item, ts, ids),
            CatalogOp::UpdateItem(item) => self.update_item(item, ts),
            CatalogOp::DropItems(list) => self.drop_items(list),
            CatalogOp::DropSchema(id) => {
                let has_types = self.catalog.types.iter().any(|ty| ty.schema == *id);
                let has_secrets = self.catalog.externals.iter().any(|s| s.schema == *id);
                if has_types
                    || has_secrets
                    || self.catalog.functions.iter().any(|f| f.schema == *id)
                    || self.catalog.items.values().any(|item| item.schema == *id)
                {
                    return Err(invalid(format!("{id} is not empty")));
                }
                let schemas = &mut self.catalog_mut().schemas;
                let gone = schemas.remove(id).ok_or(Outcome::CatalogMoved)?;
                if gone.is_temporary() {
                    self.temporary_mut().forget_schema(*id);
                }
                Ok(())
            }
            CatalogOp::RenameItem { id, name } => self.rename_item(*id, name),
            CatalogOp::UpdateCluster(cluster) => self.update_cluster(cluster),
            CatalogOp::DropCluster(id) => {
                if self
                    .catalog
                    .items
                    .values()
                    .any(|item| item.cluster() == Some(*id))
                {
                    return Err(invalid(format!("{id} is in use")));
                }
                let catalog = self.catalog_mut();
                let gone = catalog.clusters.remove(id);
                gone.ok_or(Outcome::CatalogMoved)?;
                self.members.forget_cluster(&self.catalog, *id);
                Ok(())
            }
            CatalogOp::KeepReplicas(id) => self.keep_replicas(*id),
            CatalogOp::SizeByNodes(id) => {
                self.members.size_by_nodes(*id);
                Ok(())
            }
            CatalogOp::WantReplans { items, examined } => self.want_replans(items, *examined),
            CatalogOp::BeginReplan { item, next } => {
                ids.take(next.dataflow.0)?;
                self.begin_replan(*item, next, ts)
            }
            CatalogOp::EndReplan { item, takes_over } => self.end_replan(*item, *takes_over, ts),
            CatalogOp::ForgetDataflow(id) => self.forget_dataflow(*id),
            CatalogOp::BeginReplacement {
                session,
                replacement,
            } => self.begin_replacement(*session, replacement, ts, ids),
            CatalogOp::EndReplacement {
                session,
                statement,
                takes_over,
            } => self.end_replacement(*session, *statement, *takes_over, ts),
            CatalogOp::ChangeTable { item, added, fills } => {
                let filled = fills.then_some(ts);
                self.change_table(item, added, filled, ts, ids)
            }
            CatalogOp::UpdateSchema(schema) => self.update_schema(schema),
            CatalogOp::UpdateDatabase(database) => self.update_database(database),
            CatalogOp::SetRules { table, rules } => self.set_rules(*table, rules, ids),
            CatalogOp::Comment { on, text } => {
                if !self.catalog.has(on) {
                    return Err(Outcome::CatalogMoved);
                }
                let comments = Arc::make_mut(&mut self.catalog_mut().comments);
                match text {
                    Some(text) => comments.insert(*on, text.clone()),
                    None => comments.remove(on),
                };
                Ok(())
            }
            CatalogOp::CreateTemporarySchema { schema, session } => {
                self.create_temporary_schema(schema, *session, ids)
            }
            CatalogOp::OnCommit { table, action } => self.set_on_commit(*table, *action),
            CatalogOp::SetSize { cluster, size } => self.set_size(*cluster, size.as_ref()),
            CatalogOp::SetProcesses { cluster, processes } => {
                self.set_processes(*cluster, *processes)
            }
            CatalogOp::AllowNodes { cluster, nodes } => self.allow_nodes(*cluster, nodes),
            CatalogOp::SetSequence { sequence, to } => self.set_sequence(*sequence, *to),
            // The transaction does these when the catalog is as it wants.
            CatalogOp::Lock(_) | CatalogOp::Unlock(_) | CatalogOp::Notify(_) => Ok(()),
            CatalogOp::CreateType(ty) => self.create_type(ty, ids),
            CatalogOp::ChangeType(ty) => self.change_type(ty, ids),
            CatalogOp::DropTypes(list) => self.drop_types(list),
            CatalogOp::PutFunction(function) => self.put_function(function, ids),
            CatalogOp::DropFunctions(list) => self.drop_functions(list),
            CatalogOp::PutExternal(external) => self.put_external(external, ids),
            CatalogOp::DropExternals(list) => self.drop_externals(list),
            CatalogOp::DropRole(id) => {
                let owns = self.catalog.items.values().any(|item| item.owner == *id)
                    || self.catalog.types.iter().any(|ty| ty.owner == *id)
                    || self.catalog.functions.iter().any(|f| f.owner == *id)
                    || self.catalog.externals.iter().any(|s| s.owner == *id);
                let has_policy = self
                    .catalog
                    .policies()
                    .any(|(_, policy)| policy.roles.contains(id));
                if has_policy || self.catalog.grants.names(*id) {
                    return Err(invalid(format!("{id} has privileges")));
                }
                if owns
                    || self
                        .catalog
                        .schemas
                        .values()
                        .any(|schema| schema.owner == *id)
                {
                    return Err(invalid(format!("{id} owns objects")));
                }
                let catalog = self.catalog_mut();
                catalog.roles.remove(id).ok_or(Outcome::CatalogMoved)?;
                Arc::make_mut(&mut catalog.access).forget(*id);
                Arc::make_mut(&mut catalog.settings).forget_role(*id);
                Arc::make_mut(&mut catalog.logins).forget_role(*id);
                Ok(())
            }
            CatalogOp::SetRole { role, details } => self.set_role(role, details),
            CatalogOp::SetLoginRule { number, rule } => self.set_login_rule(*number, rule.clone()),
            CatalogOp::SetAccessToken { hash, token } => {
                self.set_access_token(hash, token.as_ref())
            }
            CatalogOp::AllowConnections { database, allowed } => {
                self.allow_connections(*database, *allowed)
            }
            CatalogOp::Retain { item, for_us } => self.retain(*item, *for_us),
            CatalogOp::SetSecurity { relation, security } => {
                self.set_security(*relation, security, ids)
            }
            CatalogOp::SetGrants { on, grants } => self.set_grants(*on, grants),
            CatalogOp::SetSettings { of, values } => {
                let catalog = self.catalog_mut();
                let has_database = |id| catalog.databases.contains_key(&id);
                let has_role = |id| catalog.roles.contains_key(&id);
                if !of.database.is_none_or(has_database) || !of.role.is_none_or(has_role) {
                    return Err(Outcome::CatalogMoved);
                }
                Arc::make_mut(&mut catalog.settings).set(*of, values.clone());
                Ok(())
            }
            CatalogOp::Audit(events) => {
                let events = events.iter().cloned();
                events.for_each(|event| self.audit.add(ts, event));
                Ok(())
            }
            CatalogOp::SetOwner { on, owner } => self.set_owner(*on, *owner),
            CatalogOp::SetDefaultGrants { of, grants } => {
                self.set_default_grants(*of, grants.as_deref())
            }
            CatalogOp::SetMembership { member, of, terms } => {
                self.set_membership(*member, *of, *terms)
            }
            CatalogOp::DropDatabase(id) => {
                if self
                    .catalog
                    .schemas
                    .values()
                    .any(|schema| schema.database == *id)
                {
                    return Err(invalid(format!("{id} is not empty")));
                }
                let catalog = self.catalog_mut();
                Arc::make_mut(&mut catalog.settings).forget_database(*id);
                Arc::make_mut(&mut catalog.logins).forget_database(*id);
                let gone = catalog.databases.remove(id);
                gone.map(drop).ok_or(Outcome::CatalogMoved)
            }
        }
    }

    fn create_database(&mut self, database: &Database, ids: &mut Ids) -> Result<(), Outcome> {
        ids.take(database.id.0)?;
        free(
            self.catalog.database_by_name(&database.name).is_some(),
            &database.name,
        )?;
        self.catalog_mut()
            .databases
            .insert(database.id, Arc::new(database.clone()));
        Ok(())
    }

    pub(super) fn create_schema(&mut self, schema: &Schema, ids: &mut Ids) -> Result<(), Outcome> {
        ids.take(schema.id.0)?;
        free(
            self.catalog
                .schema_by_name(schema.database, &schema.name)
                .is_some(),
            &schema.name,
        )?;
        if !self.catalog.databases.contains_key(&schema.database)
            || !self.catalog.can_own(schema.owner)
        {
            return Err(Outcome::CatalogMoved);
        }
        self.catalog_mut()
            .schemas
            .insert(schema.id, Arc::new(schema.clone()));
        Ok(())
    }

    fn update_schema(&mut self, schema: &Schema) -> Result<(), Outcome> {
        let schemas = &self.catalog.schemas;
        let old = schemas.get(&schema.id).ok_or(Outcome::CatalogMoved)?;
        if old.database != schema.database || !self.catalog.can_own(schema.owner) {
            return Err(Outcome::CatalogMoved);
        }
        if old.name != schema.name {
            let taken = self.catalog.schema_by_name(schema.database, &schema.name);
            free(taken.is_some(), &schema.name)?;
        }
        let old_owner = old.owner;
        let schemas = &mut self.catalog_mut().schemas;
        schemas.insert(schema.id, Arc::new(schema.clone()));
        self.change_owner(Subject::Schema(schema.id), old_owner, schema.owner);
        Ok(())
    }

    fn update_database(&mut self, database: &Database) -> Result<(), Outcome> {
        let databases = &self.catalog.databases;
        let old = databases.get(&database.id).ok_or(Outcome::CatalogMoved)?;
        if old.name != database.name {
            let taken = self.catalog.database_by_name(&database.name);
            free(taken.is_some(), &database.name)?;
        }
        let databases = &mut self.catalog_mut().databases;
        databases.insert(database.id, Arc::new(database.clone()));
        Ok(())
    }

    fn create_role(&mut self, role: &Role, ids: &mut Ids) -> Result<(), Outcome> {
        ids.take(role.id.0)?;
        free(self.catalog.role_by_name(&role.name).is_some(), &role.name)?;
        self.catalog_mut()
            .roles
            .insert(role.id, Arc::new(role.clone()));
        Ok(())
    }

    fn set_role(&mut self, role: &Role, details: &Arc<RoleDetails>) -> Result<(), Outcome> {
        let old = self.catalog.roles.get(&role.id);
        if old.ok_or(Outcome::CatalogMoved)?.name != role.name {
            free(self.catalog.role_by_name(&role.name).is_some(), &role.name)?;
        }
        let catalog = self.catalog_mut();
        catalog.roles.insert(role.id, Arc::new(role.clone()));
        Arc::make_mut(&mut catalog.access).set(role.id, Arc::clone(details));
        if details.password.is_some() {
            self.logins_mut().had_password = true;
        }
        Ok(())
    }

    fn are_roles(&self, grants: &[Grant]) -> bool {
        let mut roles = grants.iter().flat_map(|grant| [Some(grant.by), grant.to]);
        roles.all(|role| role.is_none_or(|role| self.catalog.role(role).is_some()))
    }

    fn set_grants(&mut self, on: Subject, grants: &[Grant]) -> Result<(), Outcome> {
        if !self.catalog.has(&on) || !self.are_roles(grants) {
            return Err(Outcome::CatalogMoved);
        }
        let all = Arc::make_mut(&mut self.catalog_mut().grants);
        all.set(on, grants.to_vec());
        Ok(())
    }

    fn set_security(
        &mut self,
        relation: GlobalId,
        security: &RelationSecurity,
        ids: &mut Ids,
    ) -> Result<(), Outcome> {
        let catalog = &self.catalog;
        let mut roles = security.policies.iter().flat_map(|policy| &policy.roles);
        if catalog.item(relation).is_none() || roles.any(|role| catalog.role(*role).is_none()) {
            return Err(Outcome::CatalogMoved);
        }
        let old = &catalog.security_of(relation).policies;
        for policy in &security.policies {
            if old.iter().all(|old| old.id != policy.id) {
                ids.take(policy.id.0)?;
            }
        }
        self.catalog_mut().set_security(relation, security);
        Ok(())
    }

    fn set_owner(&mut self, on: Subject, owner: RoleId) -> Result<(), Outcome> {
        let old = self.catalog.owner_of(&on).ok_or(Outcome::CatalogMoved)?;
        if !matches!(on, Subject::Database(_) | Subject::Cluster(_)) {
            return Err(invalid("its owner is part of the object"));
        }
        if !self.catalog.has(&on) || !self.catalog.can_own(owner) {
            return Err(Outcome::CatalogMoved);
        }
        self.change_owner(on, old, owner);
        Arc::make_mut(&mut self.catalog_mut().grants).set_owner(on, owner);
        Ok(())
    }

    fn set_default_grants(
        &mut self,
        of: DefaultsOf,
        grants: Option<&[Grant]>,
    ) -> Result<(), Outcome> {
        let catalog = &self.catalog;
        let has_schema = of.schema.is_none_or(|id| catalog.schemas.contains_key(&id));
        let has_creator = catalog.can_own(of.creator);
        if !has_schema || !has_creator || !self.are_roles(grants.unwrap_or_default()) {
            return Err(Outcome::CatalogMoved);
        }
        let all = Arc::make_mut(&mut self.catalog_mut().grants);
        all.set_defaults(of, grants.map(<[Grant]>::to_vec));
        Ok(())
    }

    /// The privileges of an object's old owner go to the new one.
    pub(super) fn change_owner(&mut self, on: Subject, old: RoleId, new: RoleId) {
        if old != new && self.catalog.grants.get(&on).is_some() {
            Arc::make_mut(&mut self.catalog_mut().grants).change_owner(&on, old, new);
        }
    }

    fn set_membership(
        &mut self,
        member: RoleId,
        of: RoleId,
        terms: Option<Membership>,
    ) -> Result<(), Outcome> {
        if !self.catalog.can_own(member) || self.catalog.role(of).is_none() {
            return Err(Outcome::CatalogMoved);
        }
        if terms.is_some() && self.catalog.access.roles_of(of).contains(&member) {
            return Err(invalid(format!("{of} is a member of {member}")));
        }
        let access = Arc::make_mut(&mut self.catalog_mut().access);
        access.set_membership(member, of, terms);
        Ok(())
    }

    fn create_cluster(
        &mut self,
        cluster: &ClusterDefinition,
        ids: &mut Ids,
    ) -> Result<(), Outcome> {
        ids.take(cluster.id.0)?;
        free(
            self.catalog.cluster_by_name(&cluster.name).is_some(),
            &cluster.name,
        )?;
        cluster
            .replicas
            .iter()
            .try_for_each(|replica| ids.take(replica.0))?;
        self.catalog_mut()
            .clusters
            .insert(cluster.id, Arc::new(Cluster::new(cluster.clone())));
        Ok(())
    }

    fn update_cluster(&mut self, cluster: &ClusterDefinition) -> Result<(), Outcome> {
        let old = self
            .catalog
            .clusters
            .get(&cluster.id)
            .ok_or(Outcome::CatalogMoved)?;
        if cluster.incarnation < old.incarnation {
            return Err(invalid(format!(
                "the incarnation of {} goes back",
                cluster.id
            )));
        }
        if cluster.name != old.name {
            free(
                self.catalog.cluster_by_name(&cluster.name).is_some(),
                &cluster.name,
            )?;
        }
        let elsewhere = self
            .catalog
            .clusters
            .values()
            .filter(|other| other.id != cluster.id);
        if elsewhere
            .flat_map(|other| &other.replicas)
            .any(|replica| cluster.replicas.contains(replica))
        {
            return Err(Outcome::CatalogMoved);
        }
        let workers = old.workers;
        let updated = old.with_definition(cluster.clone());
        let next_replica = cluster
            .replicas
            .iter()
            .map(|replica| replica.0 + 1)
            .max()
            .unwrap_or(0);
        let catalog = self.catalog_mut();
        catalog.next_id = catalog.next_id.max(next_replica);
        catalog.clusters.insert(cluster.id, Arc::new(updated));
        self.holds
            .raise_incarnation(cluster.id, cluster.incarnation);
        self.members
            .release_replicas(&self.catalog, cluster.id, workers);
        self.members.forget_ended_services(&self.catalog);
        Ok(())
    }

    /// Refused if one of the nodes was removed since planning.
    fn allow_nodes(&mut self, id: ClusterId, nodes: &BTreeSet<NodeId>) -> Result<(), Outcome> {
        let there = nodes
            .iter()
            .all(|node| self.members.present_node(*node).is_ok());
        if !there {
            return Err(Outcome::CatalogMoved);
        }
        self.cluster_mut(id)?.allowed_nodes.clone_from(nodes);
        Ok(())
    }

    fn create_item(&mut self, item: &Item, ts: Timestamp, ids: &mut Ids) -> Result<(), Outcome> {
        ids.take(item.id.0)?;
        self.check_references(item)?;
        free(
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
                    || read.is_some_and(|read| self.outlives(read, item))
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
        ids: &mut Ids,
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
        ids: &mut Ids,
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
            free(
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
        self.change_owner(Subject::Item(item.id), old.owner, item.owner);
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
        self.forget_rules_of(list)?;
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
            self.temporary_mut().forget_tables(list);
        }
    }

    fn rename_item(&mut self, id: GlobalId, name: &str) -> Result<(), Outcome> {
        let old = self
            .catalog
            .item(id)
            .cloned()
            .ok_or(Outcome::CatalogMoved)?;
        free(self.catalog.item_by_name(old.schema, name).is_some(), name)?;
        let mut item = Item::clone(&old);
        item.name = name.to_owned();
        item.version += 1;
        let catalog = self.catalog_mut();
        catalog.names.remove(&(old.schema, old.name.clone()));
        catalog.names.insert((item.schema, item.name.clone()), id);
        catalog.items.put(Arc::new(item));
        Ok(())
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
