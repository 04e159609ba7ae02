//! Declarations beside types and constraints: storage parameters, collations, access methods, operator
//! classes and the columns that an index includes. The catalog keeps them for dumps and
//! introspection.

use super::method::{self, BTREE};
use crate::session::SessionView;
use crate::statement::ddl::rules::check_rules_known;
use crate::types::cast::is_collatable;
use crate::types::collation::Collations;
use catalog::IndexKey;
use catalog::rules::{Attribute, DeclaredAttribute, Part, Rule};
use repr::{GlobalId, RelationDesc, SqlError, SqlState, SqlType};
use syntax::ast::sql::{Expr, ObjectName, SqlOption, UnaryOperator, Value};
use syntax::ast::{CreateIndex, WithOption};
use syntax::error::unsupported_feature;
use syntax::parse::fold;
use syntax::similar::did_you_mean;

/// The values that a storage parameter takes.
#[derive(Clone, Copy)]
enum Values {
    Integer(i64, i64),
    Number,
    Bool,
}

/// The storage parameters of PostgreSQL's tables.
const OF_TABLES: &[(&str, Values)] = &[
    ("fillfactor", Values::Integer(10, 100)),
    ("toast_tuple_target", Values::Integer(128, 8160)),
    ("parallel_workers", Values::Integer(0, 1024)),
    ("user_catalog_table", Values::Bool),
    ("vacuum_truncate", Values::Bool),
    ("vacuum_index_cleanup", Values::Bool),
    ("autovacuum_enabled", Values::Bool),
    ("autovacuum_vacuum_threshold", Values::Number),
    ("autovacuum_vacuum_scale_factor", Values::Number),
    ("autovacuum_vacuum_insert_threshold", Values::Number),
    ("autovacuum_vacuum_insert_scale_factor", Values::Number),
    ("autovacuum_analyze_threshold", Values::Number),
    ("autovacuum_analyze_scale_factor", Values::Number),
    ("autovacuum_vacuum_cost_delay", Values::Number),
    ("autovacuum_vacuum_cost_limit", Values::Number),
    ("autovacuum_freeze_min_age", Values::Number),
    ("autovacuum_freeze_max_age", Values::Number),
    ("autovacuum_freeze_table_age", Values::Number),
    ("autovacuum_multixact_freeze_min_age", Values::Number),
    ("autovacuum_multixact_freeze_max_age", Values::Number),
    ("autovacuum_multixact_freeze_table_age", Values::Number),
    ("log_autovacuum_min_duration", Values::Number),
];

/// PostgreSQL's storage parameters for indexes.
const OF_INDEXES: &[(&str, Values)] = &[
    ("fillfactor", Values::Integer(10, 100)),
    ("deduplicate_items", Values::Bool),
    ("fastupdate", Values::Bool),
    ("gin_pending_list_limit", Values::Number),
    ("buffering", Values::Bool),
    ("pages_per_range", Values::Integer(1, 131_072)),
    ("autosummarize", Values::Bool),
];

/// Other operator classes than those of the types. All of them order by bytes, as text does here
/// anyway.
const CLASSES: [&str; 4] = [
    "text_pattern_ops",
    "varchar_pattern_ops",
    "bpchar_pattern_ops",
    "varchar_ops",
];

/// A parameter as the catalog has it: `fillfactor=70`.
fn parameter(known: &[(&str, Values)], name: &str, value: &str) -> Result<String, SqlError> {
    let refused = |message: String| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let found = known.iter().find(|(known, _)| *known == name);
    let (_, values) = found.ok_or_else(|| {
        let error = refused(format!("unrecognized parameter \"{name}\""));
        did_you_mean(error, name, known.iter().map(|(known, _)| *known))
    })?;
    match values {
        Values::Integer(min, max) => {
            let invalid = || {
                refused(format!(
                    "invalid value for integer option \"{name}\": {value}"
                ))
            };
            let number: i64 = value.parse().map_err(|_| invalid())?;
            if !(*min..=*max).contains(&number) {
                let message = format!("value {value} out of bounds for option \"{name}\"");
                return Err(refused(message)
                    .with_detail(format!("Valid values are between \"{min}\" and \"{max}\".")));
            }
        }
        Values::Number => {
            let invalid = || {
                refused(format!(
                    "invalid value for floating point option \"{name}\": {value}"
                ))
            };
            value.parse::<f64>().map_err(|_| invalid())?;
        }
        Values::Bool => {
            let words = ["on", "off", "true", "false", "yes", "no", "1", "0", "auto"];
            if !words.contains(&value.to_lowercase().as_str()) {
                let message = format!("invalid value for boolean option \"{name}\": {value}");
                return Err(refused(message));
            }
        }
    }
    Ok(format!("{name}={value}"))
}

fn parameters(known: &[(&str, Values)], options: &[WithOption]) -> Result<Vec<String>, SqlError> {
    let each = options.iter().map(|option| {
        let value = option
            .value
            .as_ref()
            .map_or(Some("true"), |value| value.as_str());
        parameter(known, &option.name, value.unwrap_or_default())
    });
    each.collect()
}

/// The parameters that CREATE TABLE gives in WITH.
pub(crate) fn table_parameters(options: &[SqlOption]) -> Result<Option<Rule>, SqlError> {
    let dotted = |name: &ObjectName| {
        Vec::from_iter(name.0.iter().filter_map(|part| part.as_ident()).map(fold)).join(".")
    };
    let mut given = vec![];
    for option in options {
        let (name, value) = match option {
            SqlOption::Ident(name) => (dotted(name), "true".to_owned()),
            SqlOption::KeyValue { key, value } => (dotted(key), text_of(value)),
            _ => return Err(unsupported_feature("these options of CREATE TABLE")),
        };
        // No table has OIDs, so this option changes nothing.
        if name == "oids" && value == "false" {
            continue;
        }
        if name == "oids" {
            return Err(unsupported_feature("a table WITH OIDS")
                .with_hint("Give the table an identity column."));
        }
        given.push(parameter(OF_TABLES, &name, &value)?);
    }
    Ok(table_rule(given))
}

fn table_rule(given: Vec<String>) -> Option<Rule> {
    (!given.is_empty()).then(|| rule(Part::Table, Attribute::Parameters(given)))
}

fn text_of(value: &Expr) -> String {
    match value {
        Expr::Value(value) => match &value.value {
            Value::Number(digits, _) => digits.clone(),
            Value::SingleQuotedString(text) => text.clone(),
            other => other.to_string().to_lowercase(),
        },
        Expr::Identifier(word) => fold(word),
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr,
        } => format!("-{}", text_of(expr)),
        other => other.to_string(),
    }
}

/// The parameters of a table after ALTER TABLE ... SET or RESET.
pub(crate) fn change_parameters(
    rules: &mut Vec<Rule>,
    options: &[WithOption],
    resets: bool,
) -> Result<(), SqlError> {
    let mut kept = parameters_of(rules, Part::Table).to_vec();
    kept.retain(|known| {
        let name = known.split('=').next();
        options
            .iter()
            .all(|option| name != Some(option.name.as_str()))
    });
    if resets {
        let mut unknown = options.iter();
        let unknown = unknown.find(|option| OF_TABLES.iter().all(|(n, _)| *n != option.name));
        if let Some(option) = unknown {
            let message = format!("unrecognized parameter \"{}\"", option.name);
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    } else {
        kept.extend(parameters(OF_TABLES, options)?);
    }
    rules.retain(|rule| {
        !matches!(
            rule,
            Rule::Declared(DeclaredAttribute {
                part: Part::Table,
                with: Attribute::Parameters(_)
            })
        )
    });
    rules.extend(table_rule(kept));
    Ok(())
}

fn rule(part: Part, with: Attribute) -> Rule {
    Rule::Declared(DeclaredAttribute { part, with })
}

/// The collations that stored columns get from those of a query.
pub(crate) fn collation_rules(
    collations: Collations<'_>,
    scope: &crate::scope::Scope,
) -> Result<Vec<Rule>, SqlError> {
    let each = scope
        .columns
        .iter()
        .filter(|column| !column.is_nameless())
        .enumerate()
        .map(|(at, column)| {
            let name = collations.name(&column.collation)?;
            Ok(name.map(|name| rule(Part::Column(at), Attribute::Collation(name.to_string()))))
        });
    each.filter_map(Result::transpose).collect()
}

/// The attributes that an index is declared with. `keys` are those of the index over the columns
/// `desc`.
pub(crate) fn index_attributes(
    session: &SessionView<'_>,
    create: &CreateIndex,
    index: GlobalId,
    keys: &[IndexKey],
    desc: &RelationDesc,
) -> Result<Vec<Rule>, SqlError> {
    let method = create.method.as_ref().map(fold);
    let method = method.filter(|method| !method::is_usual(method));
    let mut attributes = vec![];
    if let Some(method) = &method {
        method::check_options(method, create)?;
        attributes.push(Attribute::Method(method.clone()));
    }
    let mut classes = vec![];
    for (i, class) in create.classes.iter().enumerate() {
        let ty = keys
            .get(i)
            .and_then(|key| key.column)
            .map(|c| &desc.types[c].ty);
        classes.push(operator_class(class.as_deref(), ty, method.as_deref())?);
    }
    if classes.iter().any(|class| !class.is_empty()) {
        attributes.push(Attribute::Classes(classes));
    }
    let included = create
        .included
        .iter()
        .filter_map(|c| desc.position(&fold(c)));
    let included: Vec<usize> = included.collect();
    if !included.is_empty() {
        attributes.push(Attribute::Included(included));
    }
    let method = method.as_deref().unwrap_or(BTREE);
    let known = OF_INDEXES
        .iter()
        .filter(|(name, _)| method::has_parameter(method, name));
    let given = parameters(&known.copied().collect::<Vec<_>>(), &create.parameters)?;
    if !given.is_empty() {
        attributes.push(Attribute::Parameters(given));
    }
    // Older releases do not know them, and lose nothing else.
    if check_rules_known(session, "an attribute of an index").is_err() {
        return Ok(vec![]);
    }
    let rules = attributes.into_iter();
    Ok(rules.map(|with| rule(Part::Index(index), with)).collect())
}

/// The class as the catalog keeps it: empty if it is that of the type.
fn operator_class(
    class: Option<&str>,
    ty: Option<&SqlType>,
    method: Option<&str>,
) -> Result<String, SqlError> {
    if let Some(method) = method.filter(|method| method::has_own_classes(method)) {
        return method::operator_class(method, class, ty);
    }
    let Some(class) = class else {
        return Ok(String::new());
    };
    let is_text = ty.is_none_or(is_collatable);
    if CLASSES.contains(&class) {
        if is_text {
            return Ok(class.to_owned());
        }
        return Err(method::wrong_class(class, ty));
    }
    if crate::builtin::types::is_operator_class(class) {
        return Ok(String::new());
    }
    Err(method::no_class(class, method.unwrap_or(BTREE)))
}

fn attributes(rules: &[Rule], wanted: Part) -> impl Iterator<Item = &Attribute> {
    rules.iter().filter_map(move |rule| match rule {
        Rule::Declared(DeclaredAttribute { part, with }) if *part == wanted => Some(with),
        Rule::Declared(_)
        | Rule::Check(_)
        | Rule::Generated(_)
        | Rule::ForeignKey(_)
        | Rule::IndexPredicate { .. }
        | Rule::IndexOrder { .. }
        | Rule::Domain { .. } => None,
    })
}

/// The storage parameters of a table or an index.
pub fn parameters_of(rules: &[Rule], part: Part) -> &[String] {
    let mut found = attributes(rules, part).filter_map(|with| match with {
        Attribute::Parameters(parameters) => Some(parameters.as_slice()),
        _ => None,
    });
    found.next().unwrap_or_default()
}

/// The attributes that an index was declared with.
#[derive(Clone, Debug)]
pub struct IndexForm<'a> {
    pub method: &'a str,
    pub classes: &'a [String],
    pub included: &'a [usize],
    pub parameters: &'a [String],
    /// A UNIQUE index of a view.
    pub is_unique: bool,
    pub exclusion: Option<&'a catalog::exclusion::Exclusion>,
}

pub fn index_form(rules: &[Rule], index: GlobalId) -> IndexForm<'_> {
    let mut form = IndexForm {
        method: BTREE,
        classes: &[],
        included: &[],
        parameters: &[],
        is_unique: false,
        exclusion: None,
    };
    for with in attributes(rules, Part::Index(index)) {
        match with {
            Attribute::Method(method) => form.method = method,
            Attribute::Classes(classes) => form.classes = classes,
            Attribute::Included(included) => form.included = included,
            Attribute::Parameters(parameters) => form.parameters = parameters,
            Attribute::Unique => form.is_unique = true,
            Attribute::Exclusion(exclusion) => form.exclusion = Some(exclusion),
            Attribute::Collation(_)
            | Attribute::UserCollation(..)
            | Attribute::Upstream(_)
            | Attribute::Ttl(_)
            | Attribute::Source(_)
            | Attribute::Computed(_)
            | Attribute::ArrangedOnDemand => {}
        }
    }
    form
}

/// The rule that marks an index of a view as UNIQUE.
pub(crate) fn unique_rule(index: GlobalId) -> Rule {
    rule(Part::Index(index), Attribute::Unique)
}
