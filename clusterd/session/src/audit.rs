//! Describes a transaction's catalog changes for `mz_audit_events` and the log.
//!
//! The events come from the operations, not from the statements: these may have secrets in them.

use crate::Attempt;
use crate::adapter::Adapter;
use catalog::external::{External, ExternalKind};
use catalog::logins::{AccessToken, ClientOrigin, LoginRule};
use catalog::{Catalog, Item, ItemKind, Subject};
use repr::{Feature, GlobalId, RoleId, SchemaId};
use state::Outcome;
use state::audit::AuditEvent;
use state::command::CatalogOp;
use std::sync::Arc;
use syntax::name::quote;
use system_catalog::acl::privileges_text;

/// A transaction that changes more notes how many more.
const EVENTS_MAX: usize = 100;
/// Longest text of one event.
const TEXT_BYTES_MAX: usize = 1024;

/// The action, the kind of object, its name, and details.
pub(crate) type AuditAction = (&'static str, &'static str, String, String);

/// Notes who changes the catalog, beside the changes of a transaction.
pub fn audited(attempt: &Attempt<'_>, ops: &[CatalogOp]) -> Option<CatalogOp> {
    let point = attempt.txn.snapshot().read_point()?;
    let catalog = point.state.catalog();
    if !catalog.level.has(Feature::AuditEvents) || !ops.iter().any(CatalogOp::changes_catalog) {
        return None;
    }
    let names = Names { catalog, ops };
    let mut deeds: Vec<AuditAction> = ops.iter().flat_map(|op| names.deeds(op)).collect();
    deeds.dedup();
    let more = deeds.len().saturating_sub(EVENTS_MAX);
    deeds.truncate(EVENTS_MAX);
    if more > 0 {
        deeds.push(("alter", "object", String::new(), format!("{more} more")));
    }
    let events: Vec<AuditEvent> = deeds
        .into_iter()
        .map(|deed| audit_event(attempt, deed))
        .collect();
    (!events.is_empty()).then_some(CatalogOp::Audit(events))
}

/// Notes a change of nodes or keys, which is no part of a transaction.
pub async fn audit_alone(attempt: &mut Attempt<'_>, deed: AuditAction) {
    let events = vec![audit_event(attempt, deed)];
    log(&events);
    attempt.adapter.note_events(events).await;
}

fn audit_event(attempt: &Attempt<'_>, (action, kind, object, details): AuditAction) -> AuditEvent {
    AuditEvent {
        role: attempt.context.user.clone(),
        client: attempt.client().to_owned(),
        action: action.to_owned(),
        kind: kind.to_owned(),
        object: cut(object),
        details: cut(details),
    }
}

impl Adapter {
    /// Adds events to `mz_audit_events`, once all nodes know it.
    pub(crate) async fn note_events(&self, events: Vec<AuditEvent>) {
        if events.is_empty() || !self.env().has_feature(Feature::AuditEvents) {
            return;
        }
        match self
            .commit_own(vec![CatalogOp::Audit(events)], vec![])
            .await
        {
            Ok(Outcome::Committed { .. }) => {}
            Ok(outcome) => tracing::warn!(?outcome, "events were not added to mz_audit_events"),
            Err(error) => tracing::warn!(%error, "events were not added to mz_audit_events"),
        }
    }
}

/// Tells the log what was committed.
pub fn log(events: &[AuditEvent]) {
    for event in events {
        let AuditEvent {
            role,
            client,
            action,
            kind,
            object,
            details,
        } = event;
        // Debug output escapes what would look like another line.
        tracing::info!(target: "clusterd::audit", ?role, ?client, action, kind, ?object, ?details, "catalog changed");
    }
}

fn cut(mut text: String) -> String {
    if text.len() > TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    }
    text
}

/// Names of objects before and after the transaction.
struct Names<'a> {
    catalog: &'a Catalog,
    ops: &'a [CatalogOp],
}

impl Names<'_> {
    fn schema(&self, id: SchemaId) -> Option<String> {
        let mut ops = self.ops.iter();
        let new = ops.find_map(|op| match op {
            CatalogOp::CreateSchema(schema) if schema.id == id => Some(schema.name.clone()),
            _ => None,
        });
        new.or_else(|| Some(self.catalog.schemas.get(&id)?.name.clone()))
    }

    fn in_schema(&self, schema: SchemaId, name: &str) -> String {
        let schema = self.schema(schema).unwrap_or_default();
        format!("{}.{}", quote(&schema), quote(name))
    }

    fn item(&self, id: GlobalId) -> Option<Arc<Item>> {
        let mut ops = self.ops.iter();
        let new = ops.find_map(|op| match op {
            CatalogOp::CreateItem(item) if item.id == id => Some(Arc::clone(item)),
            _ => None,
        });
        new.or_else(|| self.catalog.item(id).cloned())
    }

    fn role(&self, id: RoleId) -> String {
        let mut ops = self.ops.iter();
        let new = ops.find_map(|op| match op {
            CatalogOp::CreateRole(role) if role.id == id => Some(role.name.clone()),
            _ => None,
        });
        let known = || self.catalog.role(id).map(|role| role.name.clone());
        new.or_else(known).unwrap_or_else(|| id.to_string())
    }

    /// `None`: a temporary object, which concerns nobody else.
    fn of_item(&self, action: &'static str, item: &Item, details: String) -> Option<AuditAction> {
        let is_temporary = self
            .catalog
            .schemas
            .get(&item.schema)
            .is_none_or(|schema| schema.is_temporary());
        let is_new = self
            .ops
            .iter()
            .any(|op| matches!(op, CatalogOp::CreateSchema(schema) if schema.id == item.schema));
        let kind = match &item.kind {
            ItemKind::Table(_) => "table",
            ItemKind::View(_) => "view",
            ItemKind::MaterializedView(_) => "materialized view",
            ItemKind::Index(_) => "index",
            ItemKind::Source(_) => "source",
            ItemKind::Sink(_) => "sink",
            ItemKind::Sequence(_) => "sequence",
        };
        let name = self.in_schema(item.schema, &item.name);
        (is_new || !is_temporary).then_some((action, kind, name, details))
    }

    /// The details of an ALTER SINK that changes which rows the other system gets.
    fn sink_change(&self, old: &Item, new: &Item) -> Option<String> {
        let (old, new) = (old.sink()?, new.sink()?);
        let skipped = &new.options.skipped_change;
        if old.options.skipped_change != *skipped {
            Some(format!("skip change {}", skipped.as_ref()?))
        } else if old.options.is_paused != new.options.is_paused {
            Some(
                if new.options.is_paused {
                    "pause"
                } else {
                    "resume"
                }
                .to_owned(),
            )
        } else {
            (old.from != new.from)
                .then(|| format!("set from {}", self.subject(&Subject::Item(new.from)).1))
        }
    }

    fn subject(&self, on: &Subject) -> (&'static str, String) {
        let catalog = self.catalog;
        let unnamed = String::new;
        match on {
            Subject::Item(id) | Subject::Column { of: id, .. } => match self.item(*id) {
                Some(item) => {
                    let deed = self.of_item("", &item, String::new());
                    deed.map_or(("object", unnamed()), |(_, kind, name, _)| (kind, name))
                }
                None => ("object", unnamed()),
            },
            Subject::Constraint(_) => ("constraint", unnamed()),
            Subject::Policy(_) => ("policy", unnamed()),
            Subject::Trigger(_) => ("trigger", unnamed()),
            Subject::Schema(id) => ("schema", self.schema(*id).unwrap_or_default()),
            Subject::Database(id) => {
                let database = catalog.databases.get(id);
                (
                    "database",
                    database.map_or_else(unnamed, |d| d.name.clone()),
                )
            }
            Subject::Role(id) => ("role", self.role(*id)),
            Subject::Cluster(id) => {
                let cluster = catalog.clusters.get(id);
                ("cluster", cluster.map_or_else(unnamed, |c| c.name.clone()))
            }
            Subject::Function(id) => {
                let name = catalog
                    .functions
                    .get(*id)
                    .map(|f| self.in_schema(f.schema, &f.name));
                ("function", name.unwrap_or_default())
            }
            Subject::Type(id) => {
                let ty = catalog.types.get(*id);
                let name = ty.map(|ty| self.in_schema(ty.schema, &ty.name));
                ("type", name.unwrap_or_default())
            }
            Subject::External(id) => match catalog.externals.get(*id) {
                Some(external) => self.external(external),
                None => ("object", unnamed()),
            },
            Subject::TextObject(id) => match catalog.text_objects.get(*id) {
                Some(object) => (
                    object.kind().name(),
                    self.in_schema(object.schema, &object.name),
                ),
                None => ("object", unnamed()),
            },
            Subject::System => ("system", unnamed()),
        }
    }

    fn external(&self, external: &External) -> (&'static str, String) {
        let kind = match &external.kind {
            ExternalKind::Secret(_) => "secret",
            ExternalKind::Connection(_) => "connection",
        };
        (kind, self.in_schema(external.schema, &external.name))
    }

    fn about(&self, action: &'static str, on: &Subject, details: String) -> AuditAction {
        let (kind, name) = self.subject(on);
        (action, kind, name, details)
    }

    fn rule(&self, action: &'static str, number: u32, rule: &LoginRule) -> AuditAction {
        let database = rule
            .database
            .map(|id| self.subject(&Subject::Database(id)).1);
        let parts = [
            rule.role
                .map(|id| format!("for role {}", quote(&self.role(id)))),
            database.map(|name| format!("in database {}", quote(&name))),
            rule.from.map(|from| match from {
                ClientOrigin::Local => "from local".to_owned(),
                ClientOrigin::Network(network) => format!("from {network}"),
            }),
            rule.encrypted
                .map(|is| if is { "with tls" } else { "without tls" }.to_owned()),
            Some(format!("method {}", rule.method.name())),
            rule.jwt()
                .map(|of| format!("of issuer {:?} for audience {:?}", of.issuer, of.audience)),
        ];
        let details: Vec<String> = parts.into_iter().flatten().collect();
        (
            action,
            "authentication rule",
            number.to_string(),
            details.join(" "),
        )
    }

    /// An object, and the rules that go with it.
    fn drop_with_rules(
        &self,
        on: &Subject,
        names_it: impl Fn(&LoginRule) -> bool,
    ) -> Vec<AuditAction> {
        let rules = self
            .catalog
            .logins
            .rules
            .iter()
            .filter(|(_, rule)| names_it(rule));
        let rules = rules.map(|(number, rule)| self.rule("drop", *number, rule));
        rules
            .chain([self.about("drop", on, String::new())])
            .collect()
    }

    fn deeds(&self, op: &CatalogOp) -> Vec<AuditAction> {
        let none = String::new;
        let one = |action, kind, name: &str| vec![(action, kind, name.to_owned(), none())];
        let item = |action, id: &GlobalId, details: String| {
            let item = self.item(*id);
            let deed = item.and_then(|item| self.of_item(action, &item, details));
            deed.into_iter().collect()
        };
        match op {
            CatalogOp::CreateDatabase(database) => one("create", "database", &database.name),
            CatalogOp::CreateSchema(schema) => one("create", "schema", &schema.name),
            CatalogOp::CreateRole(role) => one("create", "role", &role.name),
            CatalogOp::CreateCluster(cluster) => one("create", "cluster", &cluster.name),
            CatalogOp::CreateItem(new) => {
                let deed = self.of_item("create", new, none());
                deed.into_iter().collect()
            }
            CatalogOp::UpdateItem(new) | CatalogOp::ChangeTable { item: new, .. } => {
                let old = self.catalog.item(new.id);
                let renamed = old.is_some_and(|old| old.name != new.name);
                let details = match (renamed, old) {
                    (true, Some(old)) => format!("was {}", quote(&old.name)),
                    (_, _) => old
                        .and_then(|old| self.sink_change(old, new))
                        .unwrap_or_default(),
                };
                let deed = self.of_item("alter", new, details);
                deed.into_iter().collect()
            }
            CatalogOp::DropItems(ids) => {
                let dropped = ids.iter().filter_map(|id| self.item(*id));
                dropped
                    .filter_map(|item| self.of_item("drop", &item, none()))
                    .collect()
            }
            CatalogOp::RenameItem { id, name } => item("alter", id, format!("now {}", quote(name))),
            CatalogOp::DropSchema(id) => vec![self.about("drop", &Subject::Schema(*id), none())],
            CatalogOp::DropCluster(id) => vec![self.about("drop", &Subject::Cluster(*id), none())],
            CatalogOp::DropRole(id) => {
                self.drop_with_rules(&Subject::Role(*id), |rule| rule.role == Some(*id))
            }
            CatalogOp::DropDatabase(id) => {
                self.drop_with_rules(&Subject::Database(*id), |rule| rule.database == Some(*id))
            }
            CatalogOp::UpdateCluster(cluster) => one("alter", "cluster", &cluster.name),
            CatalogOp::AllowNodes { cluster, .. } => {
                vec![self.about("alter", &Subject::Cluster(*cluster), none())]
            }
            CatalogOp::UpdateSchema(schema) => one("alter", "schema", &schema.name),
            CatalogOp::UpdateDatabase(database) => one("alter", "database", &database.name),
            CatalogOp::SetRules { table, .. } => item("alter", table, none()),
            CatalogOp::Comment { on, .. } => vec![self.about("comment", on, none())],
            CatalogOp::CreateType(ty) => {
                one("create", "type", &self.in_schema(ty.schema, &ty.name))
            }
            CatalogOp::ChangeType(ty) => one("alter", "type", &self.in_schema(ty.schema, &ty.name)),
            CatalogOp::PutFunction(new) => {
                let action = self
                    .catalog
                    .functions
                    .get(new.id)
                    .map_or("create", |_| "alter");
                one(action, "function", &self.in_schema(new.schema, &new.name))
            }
            CatalogOp::DropFunctions(ids) => {
                let functions = ids.iter().map(|id| Subject::Function(*id));
                functions
                    .map(|on| self.about("drop", &on, none()))
                    .collect()
            }
            CatalogOp::DropTypes(ids) => {
                let types = ids.iter().map(|id| Subject::Type(*id));
                types.map(|ty| self.about("drop", &ty, none())).collect()
            }
            CatalogOp::SetRole { role, details } => {
                let old = self.catalog.access.of(role.id);
                let has = [
                    (role.superuser, "superuser"),
                    (details.can_login, "login"),
                    (details.creates_roles, "createrole"),
                    (details.creates_databases, "createdb"),
                ];
                let mut said: Vec<&str> = has.iter().filter(|(has, _)| *has).map(|h| h.1).collect();
                match &details.password {
                    password if *password == old.password => {}
                    None => said.push("no password"),
                    Some(_) => said.push("new password"),
                }
                vec![("alter", "role", role.name.clone(), said.join(", "))]
            }
            CatalogOp::PutTextObject(new) => {
                let action = self
                    .catalog
                    .text_objects
                    .get(new.id)
                    .map_or("create", |_| "alter");
                one(
                    action,
                    new.kind().name(),
                    &self.in_schema(new.schema, &new.name),
                )
            }
            CatalogOp::DropTextObjects(ids) => {
                let objects = ids.iter().map(|id| Subject::TextObject(*id));
                objects.map(|on| self.about("drop", &on, none())).collect()
            }
            CatalogOp::PutExternal(external) => {
                let action = match self.catalog.externals.get(external.id) {
                    Some(_) => "alter",
                    None => "create",
                };
                let (kind, name) = self.external(external);
                vec![(action, kind, name, none())]
            }
            CatalogOp::DropExternals(ids) => {
                let externals = ids.iter().map(|id| Subject::External(*id));
                externals
                    .map(|on| self.about("drop", &on, none()))
                    .collect()
            }
            CatalogOp::SetMembership { member, of, terms } => {
                let (action, to) = match terms {
                    Some(_) => ("grant", "to"),
                    None => ("revoke", "from"),
                };
                let details = format!("{to} {}", quote(&self.role(*member)));
                vec![(action, "role", self.role(*of), details)]
            }
            CatalogOp::SetGrants { on, grants } => {
                vec![self.about("grant", on, privileges_text(self.catalog, grants))]
            }
            CatalogOp::SetDefaultGrants { of, grants } => {
                let grants = grants.as_deref().unwrap_or_default();
                let details = privileges_text(self.catalog, grants);
                vec![(
                    "grant",
                    "default privileges",
                    self.role(of.creator),
                    details,
                )]
            }
            CatalogOp::SetSettings { of, values } => {
                let names: Vec<&str> = values.keys().map(String::as_str).collect();
                let details = format!("settings {}", names.join(", "));
                match (of.role, of.database) {
                    (Some(role), _) => vec![self.about("alter", &Subject::Role(role), details)],
                    (None, Some(id)) => vec![self.about("alter", &Subject::Database(id), details)],
                    (None, None) => vec![self.about("alter", &Subject::System, details)],
                }
            }
            CatalogOp::SetLoginRule { number, rule } => {
                let (action, rule) = match rule {
                    Some(rule) => ("create", Some(rule)),
                    None => ("drop", self.catalog.logins.rules.get(number)),
                };
                rule.map(|rule| self.rule(action, *number, rule))
                    .into_iter()
                    .collect()
            }
            CatalogOp::SetAccessToken { hash, token } => {
                let (action, token) = match token {
                    Some(token) => ("create", Some(token)),
                    None => ("drop", self.catalog.logins.tokens.get(hash)),
                };
                let deed = |token: &AccessToken| {
                    let details = format!("for {}", quote(&self.role(token.role)));
                    (action, "access token", token.name.clone(), details)
                };
                token.map(deed).into_iter().collect()
            }
            CatalogOp::SetSecurity { relation, security } => {
                let mut details =
                    Vec::from_iter(security.view_options().into_iter().map(str::to_owned));
                details.extend(security.is_forced.then(|| "forced".to_owned()));
                details.extend(
                    security
                        .policies
                        .iter()
                        .map(|policy| format!("policy {}", policy.name)),
                );
                let details = format!("security ({})", details.join(", "));
                let item = self.item(*relation);
                Vec::from_iter(item.and_then(|item| self.of_item("alter", &item, details)))
            }
            CatalogOp::Retain { item, for_us } => {
                let details = match for_us {
                    Some(us) => format!("retain history for {} ms", us / 1000),
                    None => "reset retain history".to_owned(),
                };
                let item = self.item(*item);
                let deed = item.and_then(|item| self.of_item("alter", &item, details));
                deed.into_iter().collect()
            }
            CatalogOp::SetTriggers { relation, triggers } => {
                let names = Vec::from_iter(triggers.iter().map(|trigger| trigger.name.as_str()));
                let (details, item) = (
                    format!("triggers ({})", names.join(", ")),
                    self.item(*relation),
                );
                Vec::from_iter(item.and_then(|item| self.of_item("alter", &item, details)))
            }
            CatalogOp::SetTimestampInterval { source, us } => {
                let details = match us {
                    Some(us) => format!("timestamp interval {} ms", us / 1000),
                    None => "reset timestamp interval".to_owned(),
                };
                let item = self.item(*source);
                Vec::from_iter(item.and_then(|item| self.of_item("alter", &item, details)))
            }
            CatalogOp::SetTemplate {
                database,
                is_template,
            } => {
                let details = format!("is_template {is_template}");
                vec![self.about("alter", &Subject::Database(*database), details)]
            }
            CatalogOp::AllowConnections { database, allowed } => {
                let details = format!("allow_connections {allowed}");
                vec![self.about("alter", &Subject::Database(*database), details)]
            }
            CatalogOp::SetOwner { on, owner } => {
                let details = format!("owner {}", quote(&self.role(*owner)));
                vec![self.about("alter", on, details)]
            }
            // Done by the system, for one session, or beside an operation that is recorded.
            CatalogOp::KeepReplicas(_)
            | CatalogOp::SizeByNodes(_)
            | CatalogOp::SetProcesses { .. }
            | CatalogOp::SetSize { .. }
            | CatalogOp::WantReplans { .. }
            | CatalogOp::BeginReplan { .. }
            | CatalogOp::EndReplan { .. }
            | CatalogOp::ForgetDataflow(_)
            | CatalogOp::BeginReplacement { .. }
            | CatalogOp::EndReplacement { .. }
            | CatalogOp::CreateTemporarySchema { .. }
            | CatalogOp::OnCommit { .. }
            | CatalogOp::SetSequence { .. }
            | CatalogOp::Lock(_)
            | CatalogOp::Unlock(_)
            | CatalogOp::Notify(_)
            | CatalogOp::Audit(_) => vec![],
        }
    }
}
