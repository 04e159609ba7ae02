//! Rules of tables: CHECK constraints, foreign keys, generated columns, UNIQUE indexes.
//!
//! A statement that defines rules is planned into [`Rule`]s, which the catalog keeps as SQL. A
//! statement that writes rows gets them as [`RowRules`], planned once, which every new row passes.

pub(super) mod constraint;
pub(crate) mod dependents;
pub mod foreign_key;
pub(super) mod key;
mod row;

pub use key::{KeyPart, for_indexed_rows, key_parts};
pub(crate) use row::predicate_of_hidden;
pub use row::{RowRules, RuleViolation, default_value, generated_columns};

use crate::lower::lower_scalar;
use crate::names::item_desc;
use crate::query::{self, QueryContext, desc_scope};
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement::definition::stored::independent_expr;
use crate::types::cast::{CastContext, is_string};
use crate::types::coerce::{CoerceError, Typed};
use catalog::rules::{CheckRule, GeneratedColumn, Rule};
use catalog::{Catalog, Item, ItemKind};
use constraint::Names;
use foreign_key::ForeignKeyDraft;
use plan::{KnownFunc, ScalarExpr};
use repr::{ColumnType, Feature, GlobalId, RelationDesc, SqlError, SqlState, SqlType};
use syntax::ast::sql::{ColumnOption, Expr, Ident, Spanned, TableConstraint};
use syntax::ast::{ConstraintNotes, position};
use syntax::error::unsupported_feature;
use syntax::parse::fold;
use syntax::parse::stored::{has_subquery, without_table};

/// The rules of a CREATE TABLE as written.
#[derive(Default)]
pub(super) struct RuleDrafts<'e> {
    checks: Vec<CheckDraft<'e>>,
    generated: Vec<(usize, &'e Expr)>,
    foreign_keys: Vec<ForeignKeyDraft<'e>>,
}

/// A CHECK constraint as written.
pub(crate) struct CheckDraft<'e> {
    pub name: Option<&'e Ident>,
    pub condition: &'e Expr,
    pub no_inherit: bool,
    /// False for NOT VALID.
    pub is_valid: bool,
}

impl<'e> RuleDrafts<'e> {
    /// Takes the option of a column if it is a rule. Returns whether it is.
    pub fn take_option(
        &mut self,
        option: &'e ColumnOption,
        name: Option<&'e Ident>,
        column: usize,
    ) -> bool {
        match option {
            ColumnOption::Check(check) => self.checks.push(CheckDraft {
                name,
                condition: &check.expr,
                no_inherit: check.no_inherit,
                is_valid: true,
            }),
            ColumnOption::Generated {
                generation_expr: Some(expr),
                ..
            } => self.generated.push((column, expr)),
            ColumnOption::ForeignKey(syntax) => self.foreign_keys.push(ForeignKeyDraft {
                name,
                column: Some(column),
                syntax,
                set_columns: &[],
                is_valid: true,
            }),
            _ => return false,
        }
        true
    }

    /// The same for a constraint of the table.
    pub fn take_constraint(&mut self, constraint: &'e TableConstraint) -> bool {
        match constraint {
            TableConstraint::Check(check) => self.checks.push(CheckDraft {
                name: check.name.as_ref(),
                condition: &check.expr,
                no_inherit: check.no_inherit,
                is_valid: true,
            }),
            TableConstraint::ForeignKey(syntax) => self.foreign_keys.push(ForeignKeyDraft {
                name: syntax.name.as_ref(),
                column: None,
                syntax,
                set_columns: &[],
                is_valid: true,
            }),
            _ => return false,
        }
        true
    }

    /// Adds the columns of ON DELETE SET NULL to the foreign keys that they stand behind.
    pub fn take_notes(&mut self, notes: &'e ConstraintNotes) {
        for (place, columns) in &notes.set_columns {
            let before = self.foreign_keys.iter_mut();
            let before = before.filter(|key| key.position() < *place);
            if let Some(key) = before.max_by_key(|key| key.position()) {
                key.set_columns = columns;
            }
        }
    }

    /// NOT VALID: existing rows may violate the constraints.
    pub fn set_not_valid(&mut self) {
        self.checks.iter_mut().for_each(|c| c.is_valid = false);
        let foreign_keys = self.foreign_keys.iter_mut();
        foreign_keys.for_each(|key| key.is_valid = false);
    }

    pub fn is_empty(&self) -> bool {
        self.checks.is_empty() && self.generated.is_empty() && self.foreign_keys.is_empty()
    }
}

/// The table whose rules are planned. It may not be in the catalog yet.
pub(crate) struct Subject {
    name: String,
    desc: RelationDesc,
    scope: Scope,
    generated: Vec<usize>,
}

impl Subject {
    pub fn new(item: &Item, generated: Vec<usize>) -> Subject {
        let desc = item_desc(item).unwrap_or_default();
        let scope = desc_scope(&desc, None, &item.name).collated_like(item.id);
        Subject {
            name: item.name.clone(),
            desc,
            scope,
            generated,
        }
    }
}

/// The rules of a new table. Their constraints get ids from `next_id` on.
pub(super) fn new_rules(
    session: &SessionView<'_>,
    drafts: &RuleDrafts<'_>,
    item: &Item,
    next_id: u64,
) -> Result<Vec<Rule>, SqlError> {
    more_rules(session, session.catalog, drafts, item, next_id)
}

/// Further rules of a table; `catalog` has those that there are.
pub(super) fn more_rules(
    session: &SessionView<'_>,
    catalog: &Catalog,
    drafts: &RuleDrafts<'_>,
    item: &Item,
    mut next_id: u64,
) -> Result<Vec<Rule>, SqlError> {
    if drafts.is_empty() {
        return Ok(vec![]);
    }
    let mut generated = generated_columns(catalog, item);
    generated.extend(drafts.generated.iter().map(|(column, _)| *column));
    let subject = Subject::new(item, generated);
    let mut names = Names::new(catalog, item);
    let mut rules = vec![];
    for (at, (column, expr)) in drafts.generated.iter().enumerate() {
        if drafts.generated[..at].iter().any(|(c, _)| c == column) {
            let message = format!(
                "multiple generation clauses specified for column \"{}\" of table \"{}\"",
                subject.desc.names[*column], item.name
            );
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        if has_default(item, *column) {
            let message = format!(
                "both default and generation expression specified for column \"{}\" of table \"{}\"",
                subject.desc.names[*column], item.name
            );
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        rules.push(Rule::Generated(plan_generated(
            session, &subject, *column, expr,
        )?));
    }
    for draft in &drafts.checks {
        let check = check(session, &subject, draft, &mut names, GlobalId(next_id))?;
        next_id += 1;
        rules.push(Rule::Check(check));
    }
    for draft in &drafts.foreign_keys {
        let id = GlobalId(next_id);
        let key = foreign_key::foreign_key(session, &subject, item, draft, &mut names, id)?;
        next_id += 1;
        rules.push(Rule::ForeignKey(key));
    }
    Ok(rules)
}

/// Rules are stored from feature level 1 on.
pub(crate) fn check_rules_known(session: &SessionView<'_>, what: &str) -> Result<(), SqlError> {
    if session.catalog.level.has(Feature::TableRules) {
        return Ok(());
    }
    let message = format!("{what} cannot be used until all nodes run this release");
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_hint("SHOW NODES lists the version that each node runs."))
}

pub(crate) fn check(
    session: &SessionView<'_>,
    subject: &Subject,
    draft: &CheckDraft<'_>,
    names: &mut Names,
    id: GlobalId,
) -> Result<CheckRule, SqlError> {
    check_rules_known(session, "a CHECK constraint")?;
    let planner = QueryContext::new(session, crate::params::ParamTypes::forbidden());
    let condition = boolean(&planner, draft.condition, &subject.scope)?;
    let at = position(draft.condition.span());
    let text = without_parentheses(draft.condition).to_string();
    if has_subquery(&text)? {
        let message = "cannot use subquery in check constraint";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
    }
    if planner.is_random() {
        let message = "cannot use random() in a check constraint";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
    }
    let condition = lower_scalar(condition, &subject.desc.types)?;
    if condition.contains_mz_now() {
        let message = "cannot use mz_now() in a check constraint";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
    }
    let columns = columns_in_order(&condition);
    let about = match columns.as_slice() {
        [only] => Some(subject.desc.names[*only].as_str()),
        _ => None,
    };
    Ok(CheckRule {
        id,
        name: names.of_check(draft.name.map(fold), about)?,
        sql: stored_text(session, &text, subject, |planner, expr| {
            boolean(planner, expr, &subject.scope)
        })?,
        columns,
        no_inherit: draft.no_inherit,
        is_valid: draft.is_valid,
    })
}

/// The text of an expression as the catalog stores it: it means the same to every session.
fn stored_text(
    session: &SessionView<'_>,
    text: &str,
    subject: &Subject,
    plan: impl FnOnce(&QueryContext<'_>, &Expr) -> Result<crate::hir::HirScalar, SqlError>,
) -> Result<String, SqlError> {
    let text = without_table(text, &subject.name)?;
    independent_expr(session, text, &subject.desc.types, plan)
}

/// The SQL of the WHERE clause of an index.
pub(super) fn index_predicate(
    session: &SessionView<'_>,
    on: &Item,
    expr: &Expr,
) -> Result<String, SqlError> {
    if !matches!(on.kind, ItemKind::Table(_)) {
        return Err(unsupported_feature(
            "a partial index on anything but a table",
        ));
    }
    check_rules_known(session, "a partial index")?;
    let subject = Subject::new(on, vec![]);
    let planner = QueryContext::new(session, crate::params::ParamTypes::forbidden());
    let (text, at) = (expr.to_string(), position(expr.span()));
    let condition = predicate(&planner, expr, &subject.scope)?;
    if has_subquery(&text)? {
        let message = "cannot use subquery in index predicate";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
    }
    let condition = lower_scalar(condition, &subject.desc.types)?;
    if !is_immutable(&condition, &subject.desc.types) {
        let message = "functions in index predicate must be marked IMMUTABLE";
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message).at(at));
    }
    stored_text(session, &text, &subject, |planner, expr| {
        predicate(planner, expr, &subject.scope)
    })
}

fn plan_generated(
    session: &SessionView<'_>,
    subject: &Subject,
    column: usize,
    expr: &Expr,
) -> Result<GeneratedColumn, SqlError> {
    check_rules_known(session, "a generated column")?;
    let (name, at) = (&subject.desc.names[column], position(expr.span()));
    let ty = &subject.desc.types[column].ty;
    let planner = QueryContext::new(session, crate::params::ParamTypes::forbidden());
    let typed = generation(&planner, expr, &subject.scope)?;
    let text = expr.to_string();
    if has_subquery(&text)? {
        let message = "cannot use subquery in column generation expression";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
    }
    let value = planner
        .coercer()
        .try_coerce(typed, ty, CastContext::Assignment)
        .map_err(|e| match e {
            CoerceError::NoCast { from, .. } => {
                let message = format!(
                    "column \"{name}\" is of type {} but default expression is of type {}",
                    ty.base_name(),
                    from.base_name()
                );
                SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .at(at)
                    .with_hint("You will need to rewrite or cast the expression.")
            }
            CoerceError::Other(error) => error,
        })?;
    let value = lower_scalar(value, &subject.desc.types)?;
    if !is_immutable(&value, &subject.desc.types) {
        return Err(SqlError::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            "generation expression is not immutable",
        ));
    }
    if let Some(other) = (value.support().iter()).find(|c| subject.generated.contains(c)) {
        let message = format!(
            "cannot use generated column \"{}\" in column generation expression",
            subject.desc.names[*other]
        );
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
            .at(at)
            .with_detail("A generated column cannot reference another generated column."));
    }
    let sql = stored_text(session, &text, subject, |planner, expr| {
        let typed = generation(planner, expr, &subject.scope)?;
        let context = CastContext::Assignment;
        planner.coercer().coerce(typed, ty, context)
    })?;
    Ok(GeneratedColumn { column, sql })
}

/// The constraint as `pg_get_constraintdef` shows it. PostgreSQL's `pretty` form leaves parentheses
/// out.
pub fn check_definition(check: &CheckRule, pretty: bool) -> String {
    let CheckRule {
        sql,
        no_inherit,
        is_valid,
        ..
    } = check;
    let mut text = if pretty || is_call(sql) {
        format!("CHECK ({sql})")
    } else {
        format!("CHECK (({sql}))")
    };
    for (is_said, words) in [(*no_inherit, " NO INHERIT"), (!*is_valid, " NOT VALID")] {
        text.push_str(if is_said { words } else { "" });
    }
    text
}

/// Strips an expression's outer parentheses. Printing adds a pair, so they would pile up with each
/// dump and load.
pub(super) fn without_parentheses(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

/// Whether the expression is a name or a call, which PostgreSQL writes without parentheses.
fn is_call(sql: &str) -> bool {
    matches!(
        syntax::parse::parse_expr(sql),
        Ok(Expr::Function(_) | Expr::Identifier(_) | Expr::CompoundIdentifier(_))
    )
}

/// The WHERE clause of an index.
pub fn predicate_of(rules: &[Rule], id: GlobalId) -> Option<&str> {
    rules.iter().find_map(|rule| match rule {
        Rule::IndexPredicate { index, sql } if *index == id => Some(sql.as_str()),
        Rule::IndexPredicate { .. }
        | Rule::IndexOrder { .. }
        | Rule::Declared(_)
        | Rule::Check(_)
        | Rule::Generated(_)
        | Rule::ForeignKey(_)
        | Rule::Domain { .. } => None,
    })
}

/// The order that an index was declared with, as `indoption` has it; none if it is the usual one.
pub fn order_of(rules: &[Rule], id: GlobalId) -> &[u8] {
    let options = rules.iter().find_map(|rule| match rule {
        Rule::IndexOrder { index, options } if *index == id => Some(options.as_slice()),
        Rule::IndexOrder { .. }
        | Rule::Declared(_)
        | Rule::IndexPredicate { .. }
        | Rule::Check(_)
        | Rule::Generated(_)
        | Rule::ForeignKey(_)
        | Rule::Domain { .. } => None,
    });
    options.unwrap_or_default()
}

/// The expression of a column, if it is generated.
pub fn generation_of(rules: &[Rule], column: usize) -> Option<&str> {
    rules.iter().find_map(|rule| match rule {
        Rule::Generated(generated) if generated.column == column => Some(generated.sql.as_str()),
        Rule::Generated(_)
        | Rule::Check(_)
        | Rule::ForeignKey(_)
        | Rule::IndexPredicate { .. }
        | Rule::IndexOrder { .. }
        | Rule::Declared(_)
        | Rule::Domain { .. } => None,
    })
}

fn has_default(item: &Item, column: usize) -> bool {
    match &item.kind {
        ItemKind::Table(table) => table.defaults.iter().any(|d| d.column == column),
        ItemKind::View(_)
        | ItemKind::MaterializedView(_)
        | ItemKind::Index(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => false,
    }
}

/// The condition of a CHECK constraint.
fn boolean(
    planner: &QueryContext<'_>,
    expr: &Expr,
    scope: &Scope,
) -> Result<crate::hir::HirScalar, SqlError> {
    let typed = query::scalar(planner, expr, scope, "check constraints")?;
    planner.coercer().boolean(typed, "CHECK")
}

/// The expression of a generated column, before it is cast to the column's type.
fn generation(planner: &QueryContext<'_>, expr: &Expr, scope: &Scope) -> Result<Typed, SqlError> {
    query::scalar(planner, expr, scope, "column generation expressions")
}

/// The condition in the WHERE clause of an index.
fn predicate(
    planner: &QueryContext<'_>,
    expr: &Expr,
    scope: &Scope,
) -> Result<crate::hir::HirScalar, SqlError> {
    let typed = query::scalar(planner, expr, scope, "index predicates")?;
    planner.coercer().boolean(typed, "WHERE")
}

/// Whether the value depends on nothing but the row.
pub(super) fn is_immutable(value: &ScalarExpr, types: &[ColumnType]) -> bool {
    let mut changes = false;
    value.visit(&mut |e| {
        changes |= match e {
            ScalarExpr::Unmaterializable(_) => true,
            ScalarExpr::Call { func, .. } if func.settings().is_some() => false,
            ScalarExpr::Call { func, args, .. } if func.is(KnownFunc::CastToText) => {
                !args.iter().all(|arg| has_one_text(&arg.typ(types).ty))
            }
            ScalarExpr::Call { func, ty, .. }
                if func.is(KnownFunc::CastFromText) || func.is(KnownFunc::TextToValue) =>
            {
                !has_one_text(ty) && !matches!(ty, SqlType::Float32 | SqlType::Float64)
            }
            ScalarExpr::Call { func, .. } => func.session_dependent() || func.def().reads_catalog,
            ScalarExpr::Column(_)
            | ScalarExpr::Literal(..)
            | ScalarExpr::Param(..)
            | ScalarExpr::If { .. } => false,
        }
    });
    !changes
}

/// Whether no setting changes the text of the type's values. As in PostgreSQL, `bytea_output` does
/// not count: stored expressions are evaluated with its default.
fn has_one_text(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Bool
            | SqlType::Int16
            | SqlType::Int32
            | SqlType::Int64
            | SqlType::Numeric(_)
            | SqlType::Oid
            | SqlType::Uuid
            | SqlType::Inet
            | SqlType::Cidr
            | SqlType::Bytea
            | SqlType::Json
            | SqlType::Jsonb
            | SqlType::JsonPath
            | SqlType::TsVector
            | SqlType::TsQuery
            | SqlType::Bit(_)
            | SqlType::VarBit(_)
    ) || is_string(ty)
        || ty
            .range_kind()
            .is_some_and(|kind| has_one_text(&kind.subtype()))
}

/// The columns that an expression names, each once.
fn columns_in_order(expr: &ScalarExpr) -> Vec<usize> {
    let mut columns = vec![];
    expr.visit(&mut |e| {
        if let ScalarExpr::Column(c) = e
            && !columns.contains(c)
        {
            columns.push(*c);
        }
    });
    columns
}
