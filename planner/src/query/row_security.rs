//! Puts the policies of a relation into the queries that read it.
//!
//! ```text
//! cards     ->     Barrier
//!                    Filter (p1 OR p2) AND r1 AND r2      p: permissive policies, r: restrictive ones
//!                      cards
//! ```
//!
//! Relations in a condition get their own policies in the same way. A view stays a name, and gets
//! the policies of its inputs when its text is planned for a [`Reader`].

use super::mentions::{Mentions, mention_scope};
use super::{QueryContext, condition, relation_hir};
use crate::hir::{Hir, HirScalar};
use crate::names::Relation;
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement::definition::stored::stored_view_session;
use catalog::security::{PolicyClause, PolicyCommand};
use catalog::{Catalog, Item};
use repr::{GlobalId, RoleId, SqlError, SqlState, SqlType};
use syntax::ast::sql::{SelectItem, SetExpr};

/// A condition is parsed as a query, because only queries have [`Clauses`](syntax::ast::Clauses).
/// Places in a condition count from the beginning of this prefix.
pub(crate) const PREFIX: &str = "SELECT ";

/// The role whose policies apply to the relations that a text names.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    role: RoleId,
    current_user: RoleId,
    /// The conditions that are being planned, the outermost first.
    conditions: Vec<(GlobalId, RoleId, PolicyClause)>,
}

impl Reader {
    pub fn new(current_user: RoleId) -> Reader {
        Reader {
            role: current_user,
            current_user,
            conditions: vec![],
        }
    }

    /// `None` for the session of a stored text, which has no role.
    pub fn of_session(session: &SessionView<'_>) -> Option<Reader> {
        let role = session.catalog.role_by_name(session.current_user)?;
        Some(Reader::new(role.id))
    }

    /// The reader of a view's inputs.
    #[must_use]
    pub fn in_view(&self, catalog: &Catalog, view: &Item) -> Reader {
        let is_invoker = catalog.security_of(view.id).is_invoker;
        Reader {
            role: if is_invoker {
                self.current_user
            } else {
                view.owner
            },
            ..self.clone()
        }
    }

    /// A function runs as its definer, or else as the current user, also in a view.
    #[must_use]
    pub fn in_function(&self, definer: Option<RoleId>) -> Reader {
        let role = definer.unwrap_or(self.current_user);
        Reader {
            role,
            current_user: role,
            ..self.clone()
        }
    }

    pub fn is_in_policy(&self) -> bool {
        !self.conditions.is_empty()
    }
}

/// The policies of one relation for one reader.
pub(crate) struct RelationPolicies<'a> {
    qcx: &'a QueryContext<'a>,
    relation: &'a Item,
    reader: Reader,
    /// The view through which a statement writes the relation.
    view: Option<&'a Item>,
}

/// A condition that rows must satisfy.
pub(crate) struct PolicyCondition {
    /// The name of a restrictive policy. `None`: the permissive policies together.
    pub policy: Option<String>,
    pub condition: HirScalar,
}

impl<'a> RelationPolicies<'a> {
    /// `None` unless row-level security restricts the reader of the text, or of `view`.
    pub fn of(
        qcx: &'a QueryContext<'a>,
        relation: &'a Item,
        view: Option<&'a Item>,
    ) -> Option<Self> {
        let (catalog, reader) = (qcx.session.catalog, qcx.reader.as_ref()?);
        let reader = view.map_or_else(|| reader.clone(), |view| reader.in_view(catalog, view));
        catalog
            .restricts(reader.role, relation.id)
            .then_some(RelationPolicies {
                qcx,
                relation,
                reader,
                view,
            })
    }

    /// The rows that all these commands may use. `scope` has their columns.
    pub fn filter(
        &self,
        rows: Hir,
        scope: &Scope,
        commands: &[PolicyCommand],
    ) -> Result<Hir, SqlError> {
        let mut predicates = vec![];
        for command in commands {
            let conditions = self.conditions(scope, PolicyClause::Using(*command))?;
            for predicate in conditions
                .into_iter()
                .flat_map(|of| of.condition.into_conjuncts())
            {
                if !predicates.contains(&predicate) {
                    predicates.push(predicate);
                }
            }
        }
        Ok(rows.filter(predicates).barrier())
    }

    /// The conditions over the columns of `scope`, in the order in which violations are reported.
    pub fn conditions(
        &self,
        scope: &Scope,
        clause: PolicyClause,
    ) -> Result<Vec<PolicyCondition>, SqlError> {
        let (catalog, mut reader) = (self.qcx.session.catalog, self.reader.clone());
        let key = (self.relation.id, reader.role, clause);
        if reader.conditions.contains(&key) {
            return Err(infinite_recursion(self.relation));
        }
        reader.conditions.push(key);
        let (mut permissive, mut conditions) = (vec![], vec![]);
        for (policy, sql) in catalog.policy_conditions(reader.role, self.relation.id, clause) {
            let condition = self.plan(sql, scope, &reader)?;
            if policy.is_permissive {
                permissive.push(condition);
            } else {
                conditions.push(PolicyCondition {
                    policy: Some(policy.name.clone()),
                    condition,
                });
            }
        }
        let condition = match permissive.len() {
            0 => HirScalar::bool(false),
            1 => permissive.remove(0),
            _ => HirScalar::call("or", permissive, SqlType::Bool),
        };
        conditions.insert(
            0,
            PolicyCondition {
                policy: None,
                condition,
            },
        );
        Ok(conditions)
    }

    fn plan(&self, sql: &str, scope: &Scope, reader: &Reader) -> Result<HirScalar, SqlError> {
        let (qcx, catalog) = (self.qcx, self.qcx.session.catalog);
        stored_view_session(catalog, self.relation.id, |session| {
            let mut inner = QueryContext::of_stored(session).with_reader(Some(reader.clone()));
            inner.depth.set(qcx.depth.get());
            inner.any_time.set(qcx.any_time.get());
            inner
                .inlining
                .is_maintained
                .set(qcx.inlining.is_maintained.get());
            inner.count_calls_from(qcx);
            let condition = plan_condition(&mut inner, sql, scope)?;
            qcx.count_calls_from(&inner);
            let needs = inner.take_needs();
            qcx.add_needs(&match self.view {
                Some(view) => needs.of_view(catalog, view),
                None => needs.of_stored_text(),
            });
            Ok(condition)
        })
    }
}

/// The rows of a relation that the text may read.
pub(crate) fn visible_rows(
    qcx: &QueryContext<'_>,
    relation: &Relation<'_>,
    (rows, scope): (Hir, Scope),
) -> Result<(Hir, Scope), SqlError> {
    let Relation::Item(item) = relation else {
        return Ok((rows, scope));
    };
    let Some(policies) = RelationPolicies::of(qcx, item, None) else {
        return Ok((rows, scope));
    };
    let (_, own) = relation_hir(relation, schema_name(qcx.session.catalog, item))?;
    Ok((
        policies.filter(rows, &own, &[PolicyCommand::Select])?,
        scope,
    ))
}

pub(crate) fn schema_name<'a>(catalog: &'a Catalog, item: &Item) -> &'a str {
    catalog
        .schemas
        .get(&item.schema)
        .map_or("", |schema| &schema.name)
}

/// Plans a condition over a relation, and refuses it if it could differ between two evaluations.
pub(crate) fn check_condition(
    qcx: &mut QueryContext<'_>,
    relation: GlobalId,
    sql: &str,
) -> Result<(), SqlError> {
    let catalog = qcx.session.catalog;
    let item = catalog
        .item(relation)
        .ok_or_else(|| SqlError::relation_not_found(&relation.to_string()))?;
    let (rows, scope) = relation_hir(&Relation::Item(item), schema_name(catalog, item))?;
    mention_scope(qcx, &scope, 0..0, false);
    let condition = plan_condition(qcx, sql, &scope)?;
    if qcx.volatile_calls() != (0, 0) || !qcx.take_effects().is_empty() {
        return Err(SqlError::unsupported(
            "a random value or a side effect in a policy",
            "Store the value in a column or a setting, and read that.",
        ));
    }
    crate::lower::lower(rows.filter(vec![condition])).map(drop)
}

/// The objects that a stored condition names. The first relation is the policy's own.
pub(crate) fn mentions_of_condition(
    catalog: &Catalog,
    relation: GlobalId,
    sql: &str,
) -> Result<Mentions, SqlError> {
    stored_view_session(catalog, relation, |session| {
        let mut qcx = QueryContext::of_stored(session).with_mentions();
        check_condition(&mut qcx, relation, sql)?;
        Ok(qcx.take_mentions())
    })
}

fn plan_condition(
    qcx: &mut QueryContext<'_>,
    sql: &str,
    scope: &Scope,
) -> Result<HirScalar, SqlError> {
    let (query, clauses) = syntax::parse::parse_query(&format!("{PREFIX}{sql}"))?;
    qcx.clauses = clauses;
    if let SetExpr::Select(select) = &*query.body
        && let [SelectItem::UnnamedExpr(expr)] = &select.projection[..]
    {
        condition(qcx, expr, scope, "policy expressions")
    } else {
        Err(SqlError::syntax(Some(sql)))
    }
}

pub(crate) fn infinite_recursion(relation: &Item) -> SqlError {
    let message = format!(
        "infinite recursion detected in policy for relation \"{}\"",
        relation.name
    );
    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
        .with_hint("Read the relation through a view whose owner bypasses its policies.")
}
