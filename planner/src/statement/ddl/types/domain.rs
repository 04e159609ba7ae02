//! Domains: types with the values of another one that keep some conditions.
//!
//! An expression never has a domain as its type: the value is one of the base type, and was checked
//! when it was cast. A column of a domain has a rule, which every new value passes.

use super::{AlterTypePlan, TypePlan};
use crate::hir::{ColumnRef, HirScalar};
use crate::lower::lower_scalar;
use crate::params::ParamTypes;
use crate::plans::Plan;
use crate::query::{self, QueryContext, desc_scope};
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement::ddl::rules::without_parentheses;
use crate::statement::ddl::table::check_default;
use crate::statement::ddl::taken::free_name;
use crate::statement::ddl::types::new_type;
use crate::statement::definition::stored::{independent_expr, schema_planner};
use crate::types::collation::Collation;
use crate::types::declared::type_sql;
use crate::types::{DeclaredType, cast};
use catalog::collation::DeclaredCollation;
use catalog::types::{DomainCheck, DomainType, TypeKind, UserType};
use catalog::{Catalog, Column};
use plan::ScalarExpr;
use repr::{Datum, GlobalId, Notice, RelationDesc, SqlError, SqlState, SqlType};
use std::collections::BTreeSet;
use syntax::ast::sql::{ColumnOption, DataType, Expr, ObjectName, Spanned};
use syntax::ast::{DomainOption, TypeChange, position};
use syntax::name::quote;
use syntax::parse::fold;
use syntax::parse::stored::has_subquery;

/// A rule that values of a domain keep.
#[derive(Clone, Debug, PartialEq)]
pub struct DomainRule {
    pub domain: String,
    /// `None`: NOT NULL.
    pub constraint: Option<String>,
}

impl DomainRule {
    /// The error of a value that breaks it.
    pub fn error(&self) -> SqlError {
        let DomainRule { domain, constraint } = self;
        match constraint {
            None => SqlError::new(
                SqlState::NOT_NULL_VIOLATION,
                format!("domain {domain} does not allow null values"),
            ),
            Some(constraint) => SqlError::new(
                SqlState::CHECK_VIOLATION,
                format!("value for domain {domain} violates check constraint \"{constraint}\""),
            ),
        }
    }
}

/// The domain, and its constraint, that an error with this message is about.
pub fn broken_rule<'a>(catalog: &'a Catalog, message: &str) -> Option<(&'a UserType, DomainRule)> {
    catalog.types.iter().find_map(|ty| {
        let domain = ty.as_domain()?;
        let checks = domain.checks.iter().map(|check| Some(check.name.clone()));
        let required = domain.not_null.then_some(None);
        let rules = required
            .into_iter()
            .chain(checks)
            .map(|constraint| DomainRule {
                domain: ty.name.clone(),
                constraint,
            });
        let mut broken = rules.filter(|rule| rule.error().message == message);
        Some((&**ty, broken.next()?))
    })
}

/// A rule with its condition over the value, which is the only column. FALSE breaks it.
pub(crate) struct Condition {
    pub rule: DomainRule,
    pub expr: HirScalar,
}

impl Condition {
    /// The condition of another expression.
    pub fn of(&self, value: &HirScalar) -> HirScalar {
        let mut expr = self.expr.clone();
        put(&mut expr, value);
        expr
    }

    /// `result`, which is of this type, or the error that the value breaks the condition.
    pub fn guard(&self, value: &HirScalar, result: HirScalar, ty: &SqlType) -> HirScalar {
        let error = HirScalar::Literal(Err(self.rule.error()), ty.clone().nullable(true));
        HirScalar::If {
            cond: Box::new(HirScalar::call(
                "is_false",
                vec![self.of(value)],
                SqlType::Bool,
            )),
            then: Box::new(error),
            els: Box::new(result),
        }
    }
}

/// Puts a value in the place of `VALUE`.
fn put(expr: &mut HirScalar, value: &HirScalar) {
    const VALUE: ColumnRef = ColumnRef { level: 0, index: 0 };
    match expr {
        HirScalar::Column(VALUE) => *expr = value.clone(),
        other => other
            .children_mut()
            .into_iter()
            .for_each(|child| put(child, value)),
    }
}

/// The constraints on a value of the domain, in PostgreSQL's order: NOT NULL first, then those of
/// the base domains.
pub(crate) fn conditions(catalog: &Catalog, id: GlobalId) -> Result<Vec<Condition>, SqlError> {
    let (mut required, mut checks) = (vec![], vec![]);
    let base = catalog.types.get(id).and_then(|ty| ty.as_domain());
    if let Some(domain) = base {
        checks = field_conditions(catalog, &domain.base)?;
    }
    for ty in catalog.domain_chain(id) {
        let Some(domain) = ty.as_domain() else {
            continue;
        };
        if domain.not_null {
            required.push(not_null(ty));
        }
        let mut own: Vec<&DomainCheck> = domain.checks.iter().collect();
        own.sort_by(|a, b| a.name.cmp(&b.name));
        for check in own {
            checks.push(condition(catalog, ty, domain, check)?);
        }
    }
    required.extend(checks);
    Ok(required)
}

/// The constraints that a composite value gets from the domains of its fields. NULL has no fields.
pub(crate) fn field_conditions(
    catalog: &Catalog,
    ty: &SqlType,
) -> Result<Vec<Condition>, SqlError> {
    let SqlType::Composite(composite) = ty else {
        return Ok(vec![]);
    };
    let mut all = vec![];
    for (i, field) in (0i32..).zip(&composite.types) {
        let own = match composite.domain(i as usize) {
            Some(domain) => conditions(catalog, GlobalId(domain.into()))?,
            None => field_conditions(catalog, field)?,
        };
        let index = HirScalar::literal(Datum::Int32(i), SqlType::Int32);
        let value = vec![HirScalar::column(0), index];
        let value = cast::call("record_get", value, field.clone())?;
        for condition in own {
            let is_absent = vec![HirScalar::column(0)];
            let is_absent = HirScalar::call("is_null", is_absent, SqlType::Bool);
            let kept = vec![is_absent, condition.of(&value)];
            all.push(Condition {
                rule: condition.rule,
                expr: HirScalar::call("or", kept, SqlType::Bool),
            });
        }
    }
    Ok(all)
}

fn not_null(ty: &UserType) -> Condition {
    let value = vec![HirScalar::column(0)];
    Condition {
        rule: DomainRule {
            domain: ty.name.clone(),
            constraint: None,
        },
        expr: HirScalar::call("is_not_null", value, SqlType::Bool),
    }
}

fn condition(
    catalog: &Catalog,
    ty: &UserType,
    domain: &DomainType,
    check: &DomainCheck,
) -> Result<Condition, SqlError> {
    let expr = syntax::parse::parse_expr(&check.sql)?;
    let scope = value_scope(&domain.base, catalog.collation_of_domain(domain.over));
    let expr = schema_planner(catalog, ty.schema, |planner| {
        boolean(planner, &expr, &scope)
    })?;
    Ok(Condition {
        rule: DomainRule {
            domain: ty.name.clone(),
            constraint: Some(check.name.clone()),
        },
        expr,
    })
}

/// The names that a condition can use: VALUE. As in PostgreSQL, it has the collation of the base type.
pub(crate) fn value_scope(base: &SqlType, collation: Option<&DeclaredCollation>) -> Scope {
    let column = ("value", base.clone().nullable(true));
    let mut scope = desc_scope(&RelationDesc::from_columns([column]), None, "");
    scope.columns[0].collation = Collation::declared(collation);
    scope
}

fn boolean(planner: &QueryContext<'_>, expr: &Expr, scope: &Scope) -> Result<HirScalar, SqlError> {
    let typed = query::scalar(planner, expr, scope, "check constraints")?;
    planner.coercer().boolean(typed, "CHECK")
}

/// The default that a column has from its domain.
pub(crate) fn inherited_default(catalog: &Catalog, domain: GlobalId) -> Option<&str> {
    let chain = catalog.domain_chain(domain);
    let mut nearest = chain.into_iter().rev();
    nearest.find_map(|ty| ty.as_domain()?.default.as_deref())
}

/// The text of a default that is NULL.
pub(crate) fn null_default(catalog: &Catalog, ty: &SqlType) -> String {
    format!("NULL::{}", type_sql(catalog, ty))
}

/// Values that exist, and what they have to satisfy from now on.
#[derive(Clone, Debug, PartialEq)]
pub struct DomainScan {
    /// Tables with their columns of the domain.
    pub columns: Vec<(GlobalId, usize)>,
    pub is_not_null: bool,
    /// The condition that each value must meet. The value is its only column.
    pub condition: ScalarExpr,
}

pub(super) fn create_domain(
    session: &SessionView<'_>,
    name: &ObjectName,
    base: &DataType,
    options: &[DomainOption],
) -> Result<Plan, SqlError> {
    let (schema, name) = new_type(session, name)?;
    let DeclaredType { ty, domain: over } = session.declared_type(base)?;
    let given = options.iter().find_map(|of| match &of.option {
        ColumnOption::Collation(name) => Some(name),
        _ => None,
    });
    let collation = super::collation_in_type(session, &ty, over, given)?;
    let mut next_id = session.catalog.next_id;
    let mut id = || {
        next_id += 1;
        GlobalId(next_id - 1)
    };
    let (own, array) = (id(), id());
    let mut domain = DomainType {
        base: ty,
        over,
        not_null: false,
        default: None,
        checks: vec![],
    };
    for DomainOption {
        name: given,
        option,
    } in options
    {
        match option {
            ColumnOption::Null | ColumnOption::Collation(_) => {}
            ColumnOption::NotNull => domain.not_null = true,
            ColumnOption::Default(_) if domain.default.is_some() => {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    "multiple default expressions",
                ));
            }
            ColumnOption::Default(expr) => {
                domain.default = domain_default(session, &name, &domain, expr)?;
            }
            ColumnOption::Check(check) => {
                let given = given.as_ref().map(fold);
                let check = domain_check(session, &name, &domain, given, &check.expr, id())?;
                domain.checks.push(check);
            }
            other => return Err(not_for_domains(other)),
        }
    }
    // Without a default of its own, the domain copies the current default of its base domain.
    let below = over.and_then(|over| inherited_default(session.catalog, over));
    domain.default = domain.default.or(below.map(str::to_owned));
    let ty = UserType {
        id: own,
        array,
        schema,
        name,
        owner: session.role()?.id,
        kind: TypeKind::Domain(domain),
        collations: Vec::from_iter(collation.map(Some)),
    };
    Ok(TypePlan::create("CREATE DOMAIN", ty))
}

fn domain_default(
    session: &SessionView<'_>,
    name: &str,
    domain: &DomainType,
    expr: &Expr,
) -> Result<Option<String>, SqlError> {
    let column = Column {
        name: name.to_owned(),
        ty: domain.base.clone(),
        nullable: true,
    };
    check_default(session, expr, &column, domain.over)
}

/// A new CHECK constraint. `name` is the domain's.
fn domain_check(
    session: &SessionView<'_>,
    name: &str,
    domain: &DomainType,
    given: Option<String>,
    expr: &Expr,
    id: GlobalId,
) -> Result<DomainCheck, SqlError> {
    let taken: BTreeSet<String> = domain.checks.iter().map(|c| c.name.clone()).collect();
    let constraint = match given {
        Some(given) if taken.contains(&given) => {
            let message = format!("constraint \"{given}\" for domain \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        Some(given) => given,
        None => free_name(name, None, "check", |name| taken.contains(name)),
    };
    let scope = value_scope(
        &domain.base,
        session.catalog.collation_of_domain(domain.over),
    );
    let planner = QueryContext::new(session, ParamTypes::forbidden());
    let condition = boolean(&planner, expr, &scope)?;
    let text = without_parentheses(expr).to_string();
    let at = position(expr.span());
    if has_subquery(&text)? || condition.has_subquery() {
        let message = "cannot use subquery in check constraint";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
    }
    if planner.is_random() {
        let message = "cannot use random() in a check constraint";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
    }
    let sql = independent_expr(session, text, &scope.types(), |planner, expr| {
        boolean(planner, expr, &scope)
    })?;
    Ok(DomainCheck {
        id,
        name: constraint,
        sql,
        is_valid: true,
    })
}

pub(super) fn alter_domain(
    session: &SessionView<'_>,
    ty: &UserType,
    domain: &DomainType,
    change: &TypeChange,
    notices: &mut Vec<Notice>,
) -> Result<AlterTypePlan, SqlError> {
    let (mut domain, mut scan) = (domain.clone(), None);
    let no_constraint = |name: &str| {
        let message = format!(
            "constraint \"{name}\" of domain \"{}\" does not exist",
            ty.name
        );
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    };
    match change {
        TypeChange::SetDefault(None) => {
            let catalog = session.catalog;
            let below = domain
                .over
                .and_then(|over| inherited_default(catalog, over));
            domain.default = below.map(|_| null_default(catalog, &domain.base));
        }
        TypeChange::SetDefault(Some(expr)) => {
            domain.default = domain_default(session, &ty.name, &domain, expr)?;
        }
        TypeChange::SetNotNull(wanted) => {
            if *wanted && !domain.not_null {
                scan = Some(plan_scan(session, ty, &domain, &not_null(ty))?);
            }
            domain.not_null = *wanted;
        }
        TypeChange::AddConstraint {
            constraint,
            is_valid,
        } => {
            let DomainOption { name, option } = &**constraint;
            let ColumnOption::Check(check) = option else {
                return Err(not_for_domains(option));
            };
            let (given, id) = (name.as_ref().map(fold), session.catalog.next_id);
            let check = domain_check(session, &ty.name, &domain, given, &check.expr, GlobalId(id))?;
            if *is_valid {
                let added = condition(session.catalog, ty, &domain, &check)?;
                scan = Some(plan_scan(session, ty, &domain, &added)?);
            }
            domain.checks.push(DomainCheck {
                is_valid: *is_valid,
                ..check
            });
        }
        TypeChange::ValidateConstraint(name) => {
            let name = fold(name);
            let at = domain.checks.iter().position(|check| check.name == name);
            let at = at.ok_or_else(|| no_constraint(&name))?;
            let validated = condition(session.catalog, ty, &domain, &domain.checks[at])?;
            scan = Some(plan_scan(session, ty, &domain, &validated)?);
            domain.checks[at].is_valid = true;
        }
        TypeChange::DropConstraint { name, if_exists } => {
            let name = fold(name);
            let before = domain.checks.len();
            domain.checks.retain(|check| check.name != name);
            if domain.checks.len() == before {
                let error = no_constraint(&name);
                if !if_exists {
                    return Err(error);
                }
                let message = format!("{}, skipping", error.message);
                notices.push(Notice::plain(message));
            }
        }
        TypeChange::RenameConstraint { from, to } => {
            let (from, to) = (fold(from), fold(to));
            if domain.checks.iter().any(|check| check.name == to) {
                let message = format!(
                    "constraint \"{to}\" for domain \"{}\" already exists",
                    ty.name
                );
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
            }
            let mut checks = domain.checks.iter_mut();
            let check = checks.find(|check| check.name == from);
            check.ok_or_else(|| no_constraint(&from))?.name = to;
        }
        TypeChange::Attributes(_) | TypeChange::RenameAttribute { .. } => {
            return Err(not_composite(ty));
        }
        TypeChange::AddValue { .. } | TypeChange::RenameValue { .. } => {
            let message = format!("{} is not an enum", ty.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        TypeChange::Rename(_) | TypeChange::Owner(_) | TypeChange::SetSchema(_) => {}
    }
    Ok(AlterTypePlan {
        scan,
        ..AlterTypePlan::of(UserType {
            kind: TypeKind::Domain(domain),
            ..ty.clone()
        })
    })
}

/// Where there are values of a domain that get another condition.
fn plan_scan(
    session: &SessionView<'_>,
    ty: &UserType,
    domain: &DomainType,
    condition: &Condition,
) -> Result<DomainScan, SqlError> {
    let catalog = session.catalog;
    let is_of = |id: GlobalId| catalog.domain_chain(id).iter().any(|over| over.id == ty.id);
    let domains = catalog.types.iter().filter(|ty| is_of(ty.id));
    let domains: Vec<u32> = domains.map(|ty| ty.id.oid()).collect();
    for item in catalog.items.values() {
        let mut columns = item.columns().unwrap_or_default().iter();
        let in_field = |column: &&Column| {
            !column.is_dropped() && domains.iter().any(|oid| column.ty.mentions(*oid))
        };
        if let Some(column) = columns.find(in_field) {
            let (name, place) = (quote(&ty.name), format!("{}.{}", item.name, column.name));
            let message = format!("cannot alter type {name} because column \"{place}\" uses it");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    }
    let tables = catalog.rules.iter();
    let columns = tables.flat_map(|(table, rules)| {
        let columns = rules.iter().filter_map(|rule| rule.domain());
        let own = columns.filter(|(_, domain)| is_of(*domain));
        own.map(move |(column, _)| (table, column))
    });
    Ok(DomainScan {
        columns: columns.collect(),
        is_not_null: condition.rule.constraint.is_none(),
        condition: lower_scalar(
            condition.expr.clone(),
            &[domain.base.clone().nullable(true)],
        )?,
    })
}

/// The error of a change of attributes for another type.
pub(super) fn not_composite(ty: &UserType) -> SqlError {
    SqlError::new(
        SqlState::WRONG_OBJECT_TYPE,
        format!("\"{}\" is not a composite type", ty.name),
    )
}

/// A constraint that only columns can have.
fn not_for_domains(option: &ColumnOption) -> SqlError {
    let what = match option {
        ColumnOption::PrimaryKey(_) => "primary key constraints",
        ColumnOption::Unique(_) => "unique constraints",
        ColumnOption::ForeignKey(_) => "foreign key constraints",
        _ => "these constraints",
    };
    SqlError::new(
        SqlState::SYNTAX_ERROR,
        format!("{what} not possible for domains"),
    )
}
