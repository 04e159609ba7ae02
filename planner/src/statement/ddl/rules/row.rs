//! The rules applied to every new row of a table, whichever statement writes it.

use super::key::for_indexed_rows;
use super::{boolean, generation, predicate_of};
use crate::hir::HirScalar;
use crate::lower::lower_scalar;
use crate::names::item_desc;
use crate::params::ParamTypes;
use crate::query::{QueryContext, desc_scope};
use crate::session::SessionView;
use crate::statement::ddl::sequence::text::relations_in;
use crate::statement::ddl::types::DomainRule;
use crate::statement::ddl::types::domain::{conditions, field_conditions};
use crate::statement::definition::stored::{plan_default, stored_planner};
use crate::types::cast::CastContext;
use catalog::item::keys_of;
use catalog::rules::Rule;
use catalog::{Catalog, Item, ItemKind};
use plan::ScalarExpr;
use plan::scalar::EvalCtx;
use repr::{Feature, Row, RowArena, SqlError, SqlState, SqlType};
use syntax::error::unsupported_feature;

/// The rules for new rows of one table, planned. Expressions are over the columns of the table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RowRules {
    /// Generated columns with their expressions.
    generated: Vec<(usize, ScalarExpr)>,
    /// Columns that may be NULL in the given rows, and must not be in the table. Ascending.
    not_null: Vec<usize>,
    /// Names and conditions of CHECK constraints. The first one that is violated is reported.
    checks: Vec<(String, ScalarExpr)>,
    /// The domain constraints that new column values must satisfy.
    domains: Vec<(DomainRule, ScalarExpr)>,
}

/// A rule that a row violates.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum RuleViolation<'r> {
    /// The column that is NULL.
    NotNull(usize),
    /// The name of the CHECK constraint.
    Check(&'r str),
    Domain(&'r DomainRule),
}

/// The longest value, in bytes, that an error shows whole.
const SHOWN_BYTES_MAX: usize = 64;

impl RuleViolation<'_> {
    /// 23502 or 23514. `row` has the failing row's values as text, NULL as `None`.
    pub fn error(self, table: &Item, row: &[Option<String>]) -> SqlError {
        let name = &table.name;
        let (sqlstate, message) = match self {
            RuleViolation::NotNull(column) => {
                let columns = table.columns().unwrap_or_default();
                let column = columns.get(column).map_or("", |c| c.name.as_str());
                let message = format!(
                    "null value in column \"{column}\" of relation \"{name}\" violates not-null constraint"
                );
                (SqlState::NOT_NULL_VIOLATION, message)
            }
            RuleViolation::Check(check) => {
                let message = format!(
                    "new row for relation \"{name}\" violates check constraint \"{check}\""
                );
                (SqlState::CHECK_VIOLATION, message)
            }
            // A domain violation does not show the failing row.
            RuleViolation::Domain(rule) => return rule.error(),
        };
        let values: Vec<String> = row.iter().map(|value| shown(value.as_deref())).collect();
        SqlError::new(sqlstate, message)
            .with_detail(format!("Failing row contains ({}).", values.join(", ")))
    }
}

fn shown(value: Option<&str>) -> String {
    match value {
        None => "null".to_owned(),
        Some(text) if text.len() <= SHOWN_BYTES_MAX => text.to_owned(),
        Some(text) => format!("{}...", &text[..text.floor_char_boundary(SHOWN_BYTES_MAX)]),
    }
}

/// The generated columns of a table.
pub fn generated_columns(catalog: &Catalog, table: &Item) -> Vec<usize> {
    let rules = catalog.rules.of(table.id).iter();
    let generated = rules.filter_map(|rule| match rule {
        Rule::Generated(generated) => Some(generated.column),
        Rule::Check(_)
        | Rule::ForeignKey(_)
        | Rule::IndexPredicate { .. }
        | Rule::IndexOrder { .. }
        | Rule::Declared(_)
        | Rule::Domain { .. } => None,
    });
    generated.collect()
}

/// The default of a column, without columns.
///
/// # Errors
/// If it cannot be planned.
pub fn default_value(
    session: &SessionView<'_>,
    table: &Item,
    column: usize,
) -> Result<ScalarExpr, SqlError> {
    let columns = table.columns().unwrap_or_default();
    let ty = columns.get(column).map_or(SqlType::Text, |c| c.ty.clone());
    let defaults = match &table.kind {
        ItemKind::Table(table) => table.defaults.as_slice(),
        ItemKind::View(_)
        | ItemKind::MaterializedView(_)
        | ItemKind::Index(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => &[],
    };
    let Some(default) = defaults.iter().find(|d| d.column == column) else {
        return Ok(ScalarExpr::null(ty));
    };
    if relations_in(&default.sql).next().is_some() {
        let what = "SET DEFAULT for a column whose default calls a sequence";
        return Err(unsupported_feature(what));
    }
    let planner = QueryContext::new(session, ParamTypes::forbidden());
    lower_scalar(plan_default(&planner, session, &default.sql, &ty)?, &[])
}

impl RowRules {
    /// The rules for rows in which these columns are new; the others come from rows of the table.
    pub fn new(
        catalog: &Catalog,
        table: &Item,
        is_new: &dyn Fn(usize) -> bool,
    ) -> Result<RowRules, SqlError> {
        RowRules::planned(catalog, table, catalog.rules.of(table.id), is_new)
    }

    /// The same for some of the rules.
    pub(crate) fn planned(
        catalog: &Catalog,
        table: &Item,
        rules: &[Rule],
        is_new: impl Fn(usize) -> bool,
    ) -> Result<RowRules, SqlError> {
        let desc = item_desc(table).unwrap_or_default();
        let (mut generated, mut checks, mut domains) = (vec![], vec![], vec![]);
        let computed = generated_columns(catalog, table);
        if !rules.is_empty() {
            let scope = desc_scope(&desc, None, &table.name).collated_like(table.id);
            stored_planner(catalog, table.id, |planner| {
                for rule in rules {
                    match rule {
                        Rule::Generated(rule) => {
                            let expr = syntax::parse::parse_expr(&rule.sql)?;
                            let typed = generation(planner, &expr, &scope)?;
                            let ty = &desc.types[rule.column].ty;
                            let context = CastContext::Assignment;
                            let value = planner.coercer().coerce(typed, ty, context)?;
                            let mut value = lower_scalar(value, &desc.types)?;
                            if let Some(sql) =
                                predicate_of_hidden(catalog.rules.of(table.id), table, rule.column)
                                && catalog.level.has(Feature::PartialIndexConditions)
                            {
                                let predicate =
                                    boolean(planner, &syntax::parse::parse_expr(sql)?, &scope)?;
                                value = for_indexed_rows(
                                    value,
                                    lower_scalar(predicate, &desc.types)?,
                                    &desc.types,
                                );
                            }
                            // Keys must not depend on the writer's bytea_output.
                            value.bind_settings(&repr::FormatCtx::default());
                            generated.push((rule.column, value));
                        }
                        Rule::Check(rule) => {
                            let expr = syntax::parse::parse_expr(&rule.sql)?;
                            let condition = boolean(planner, &expr, &scope)?;
                            let condition = lower_scalar(condition, &desc.types)?;
                            checks.push((rule.name.clone(), condition));
                        }
                        Rule::Domain { column, domain } => {
                            if !is_new(*column) && !computed.contains(column) {
                                continue;
                            }
                            for condition in conditions(catalog, *domain)? {
                                let kept = condition.of(&HirScalar::column(*column));
                                domains.push((condition.rule, lower_scalar(kept, &desc.types)?));
                            }
                        }
                        Rule::ForeignKey(_)
                        | Rule::IndexPredicate { .. }
                        | Rule::IndexOrder { .. }
                        | Rule::Declared(_) => {}
                    }
                }
                Ok(())
            })?;
        }
        for (column, ty) in desc.types.iter().enumerate() {
            if !is_new(column) && !computed.contains(&column) {
                continue;
            }
            for condition in field_conditions(catalog, &ty.ty)? {
                let kept = condition.of(&HirScalar::column(column));
                domains.push((condition.rule, lower_scalar(kept, &desc.types)?));
            }
        }
        // PostgreSQL checks them in this order.
        checks.sort_by(|(a, _), (b, _)| a.cmp(b));
        let is_computed = |column| generated.iter().any(|(c, _)| *c == column);
        let not_null = (0..desc.arity())
            .filter(|c| !desc.types[*c].nullable && (is_new(*c) || is_computed(*c)));
        Ok(RowRules {
            not_null: not_null.collect(),
            generated,
            checks,
            domains,
        })
    }

    /// Only the NOT NULL rules, without those of exempt columns.
    pub fn not_null_except(&self, is_exempt: impl Fn(usize) -> bool) -> RowRules {
        let is_generated = |column| self.generated.iter().any(|(c, _)| *c == column);
        let not_null = self.not_null.iter().copied();
        let not_null = not_null.filter(|c| !is_exempt(*c) && !is_generated(*c));
        RowRules {
            not_null: not_null.collect(),
            ..RowRules::default()
        }
    }

    /// The generated columns.
    pub fn generated(&self) -> impl Iterator<Item = usize> {
        self.generated.iter().map(|(column, _)| *column)
    }

    /// Whether the given rows are stored as they are.
    pub fn changes_nothing(&self) -> bool {
        self.generated.is_empty()
    }

    pub fn exprs(&self) -> impl Iterator<Item = &ScalarExpr> {
        let generated = self.generated.iter().map(|(_, value)| value);
        let domains = self.domains.iter().map(|(_, condition)| condition);
        let checks = self.checks.iter().map(|(_, condition)| condition);
        generated.chain(domains).chain(checks)
    }

    pub fn exprs_mut(&mut self) -> impl Iterator<Item = &mut ScalarExpr> {
        let generated = self.generated.iter_mut().map(|(_, value)| value);
        let domains = self.domains.iter_mut().map(|(_, condition)| condition);
        let checks = self.checks.iter_mut().map(|(_, condition)| condition);
        generated.chain(domains).chain(checks)
    }

    /// The row as it is stored, with its generated columns.
    ///
    /// # Errors
    /// Those of the expressions.
    #[inline]
    pub fn complete(&self, row: Row, ctx: &EvalCtx) -> Result<Row, SqlError> {
        if self.generated.is_empty() {
            return Ok(row);
        }
        let arena = RowArena::new();
        let mut columns = row.unpack();
        plan::guarded(|| {
            for (column, value) in &self.generated {
                // The expression of an index may read a generated column, whose rule comes before.
                columns[*column] = value.eval(ctx, &columns, &arena)?;
            }
            Ok(())
        })?;
        Ok(Row::pack_slice(&columns))
    }

    /// The first rule that a completed row violates.
    ///
    /// # Errors
    /// Those of the conditions.
    #[inline]
    pub fn broken(&self, row: &Row, ctx: &EvalCtx) -> Result<Option<RuleViolation<'_>>, SqlError> {
        let domain = self.domains.iter();
        let domain = domain.map(|(rule, condition)| (RuleViolation::Domain(rule), condition));
        if let Some(broken) = first_violated(domain, row, ctx)? {
            return Ok(Some(broken));
        }
        let (mut values, mut next) = (row.iter(), 0);
        for &column in &self.not_null {
            values.skip_n(column - next);
            if values.take_packed(1).starts_with_null() {
                return Ok(Some(RuleViolation::NotNull(column)));
            }
            next = column + 1;
        }
        let checks = self.checks.iter();
        let checks = checks.map(|(name, condition)| (RuleViolation::Check(name), condition));
        first_violated(checks, row, ctx)
    }
}

/// The WHERE clause of the UNIQUE index for which a hidden column has the values of an expression.
pub(crate) fn predicate_of_hidden<'c>(
    rules: &'c [Rule],
    table: &Item,
    column: usize,
) -> Option<&'c str> {
    let key = keys_of(table)
        .iter()
        .find(|key| key.columns.contains(&column))?;
    let is_expression = table.columns()?[column].is_hidden() && key.columns.last() != Some(&column);
    predicate_of(rules, key.id).filter(|_| is_expression)
}

/// The first of these conditions that is FALSE. NULL does not violate one.
#[inline]
fn first_violated<'r>(
    mut conditions: impl ExactSizeIterator<Item = (RuleViolation<'r>, &'r ScalarExpr)>,
    row: &Row,
    ctx: &EvalCtx,
) -> Result<Option<RuleViolation<'r>>, SqlError> {
    if conditions.len() == 0 {
        return Ok(None);
    }
    let (arena, columns) = (RowArena::new(), row.unpack());
    plan::guarded(|| {
        for (rule, condition) in &mut conditions {
            if condition.eval(ctx, &columns, &arena)? == repr::Datum::FALSE {
                return Ok(Some(rule));
            }
        }
        Ok(None)
    })
}
