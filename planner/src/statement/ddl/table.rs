//! CREATE TABLE.

use super::exclusion::as_exclusion;
use super::rules::foreign_key::{deferral, deferral_words, foreign_key_definition};
use super::rules::{RuleDrafts, check_definition, generation_of};
use super::sequence::column::{identity_option, serial_type};
use super::sequence::text::{default_of, with_types};
use super::taken::{TakenNames, free_name};
use super::temporary::{TemporaryPlan, on_commit};
use super::types::domain::null_default;
use super::types::type_exists;
use crate::params::ParamTypes;
use crate::plans::{CreateItemPlan, DdlPlan, Plan};
use crate::query::{QueryContext, scalar_for};
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement::ddl::rules::{check_rules_known, new_rules};
use crate::statement::ddl::sequence::column::{column_sequence, sequence_items};
use crate::statement::ddl::taken::taken_names;
use crate::statement::ddl::temporary::{check_defaults_last, schema_of_new};
use crate::statement::definition::declared::table_parameters;
use crate::statement::definition::stored::check_default_query;
use crate::statement::definition::stored::independent_expr;
use crate::types::DeclaredType;
use crate::types::cast::CastContext;
use crate::types::coerce::CoerceError;
use crate::types::declared::{full_name, type_sql};
use crate::types::equality::check_index;
use catalog::collation::DeclaredCollation;
use catalog::rules::{Deferral, Rule};
use catalog::{
    Catalog, Column, ColumnDefault, Item, ItemKind, KeyConstraint, KeyConstraintKind, Table,
};
use repr::error::Cause;
use repr::{Feature, GlobalId, Notice, SchemaId, ShardId, SqlError, SqlState, SqlType};
use std::collections::BTreeSet;
use syntax::ast::sql::{
    ColumnDef, ColumnOption, CreateTable, CreateTableOptions, Expr, Ident, IndexColumn,
    NullsDistinctOption, Spanned, TableConstraint,
};
use syntax::ast::{ConstraintNotes, position};
use syntax::error::unsupported_feature;
use syntax::name::{Name, quote};
use syntax::parse::fold;

/// A PRIMARY KEY or UNIQUE constraint as written.
pub(super) struct KeyDraft {
    pub name: Option<String>,
    pub kind: KeyConstraintKind,
    pub columns: Vec<usize>,
}

impl KeyDraft {
    /// The name that PostgreSQL gives a constraint without one.
    pub fn default_name(&self, table: &str, columns: &[Column], taken: &TakenNames<'_>) -> String {
        let names = self.columns.iter().map(|c| columns[*c].name.as_str());
        let names = names.collect::<Vec<_>>().join("_");
        let (about, label) = if self.kind.is_primary() {
            (None, "pkey")
        } else {
            (Some(names.as_str()), "key")
        };
        free_name(table, about, label, |name| taken.contains(name))
    }
}

/// Merges the constraints of one statement that say the same. As in PostgreSQL, the primary key
/// stays, or else the first; if it has no name, it takes that of its duplicate.
pub(super) fn without_duplicates(drafts: Vec<KeyDraft>) -> Vec<KeyDraft> {
    let mut kept: Vec<KeyDraft> = vec![];
    for mut draft in drafts {
        let same = kept.iter_mut().find(|other| {
            other.columns == draft.columns
                && other.kind.deferral() == draft.kind.deferral()
                && other.kind.nulls_are_equal() == draft.kind.nulls_are_equal()
                && !(other.kind.is_primary() && draft.kind.is_primary())
        });
        let Some(same) = same else {
            kept.push(draft);
            continue;
        };
        if draft.kind.is_primary() {
            std::mem::swap(same, &mut draft);
        }
        same.name = same.name.take().or(draft.name);
    }
    kept
}

/// Columns of one table, as in PostgreSQL.
pub(super) const COLUMNS_MAX: usize = 1600;

pub(crate) fn create_table(
    session: &SessionView<'_>,
    create: &CreateTable,
    notes: &ConstraintNotes,
    temporary: bool,
) -> Result<Plan, SqlError> {
    refuse_extensions(create)?;
    let on_commit = on_commit(create.on_commit.as_ref(), temporary)?;
    let name = Name::new(&create.name)?;
    let schema = schema_of_new(session, &name, temporary)?;
    if let Some(plan) = check_free(
        session,
        schema.id,
        &name,
        create.if_not_exists,
        "CREATE TABLE",
    )? {
        return Ok(plan);
    }
    if create.columns.len() > COLUMNS_MAX {
        return Err(SqlError::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("tables can have at most {COLUMNS_MAX} columns"),
        ));
    }
    let mut columns: Vec<Column> = vec![];
    let mut defaults = vec![];
    let mut drafts = vec![];
    let mut sequences = vec![];
    let mut rules = RuleDrafts::default();
    let mut domains = vec![];
    for (def, next) in create.columns.iter().zip(next_columns(create)) {
        let column_name = fold(&def.name);
        if columns.iter().any(|c| c.name == column_name) {
            let message = format!("column \"{column_name}\" specified more than once");
            return Err(
                SqlError::new(SqlState::DUPLICATE_COLUMN, message).at(position(def.name.span))
            );
        }
        let DeclaredType { ty, domain } = match serial_type(&def.data_type) {
            Some(ty) => ty.into(),
            None => {
                let declared = session.declared_type(&def.data_type);
                declared.map_err(|e| e.at(position(def.name.span)))?
            }
        };
        crate::mir::level::check_type(&ty, session.catalog.level)
            .map_err(|e| e.at(position(def.name.span)))?;
        let index = columns.len();
        domains.extend(domain.map(|domain| Rule::Domain {
            column: index,
            domain,
        }));
        domains.extend(column_collations(session, def, index, &ty, domain)?);
        columns.push(Column {
            name: column_name,
            ty,
            nullable: true,
        });
        let options = def.options.iter();
        for option in options.filter(|option| identity_option(&option.option).is_none()) {
            if rules.take_option(&option.option, option.name.as_ref(), index) {
                continue;
            }
            let constraint = option.name.as_ref().map(fold);
            let own = position(def.name.span)..next;
            if matches!(option.option, ColumnOption::Unique(_))
                && notes.equal_nulls.iter().any(|place| own.contains(place))
            {
                drafts.push(KeyDraft {
                    name: constraint,
                    kind: KeyConstraintKind::UniqueNulls.checked(match &option.option {
                        ColumnOption::Unique(key) => deferral(key.characteristics)?,
                        _ => Deferral::NotDeferrable,
                    }),
                    columns: vec![index],
                });
                continue;
            }
            column_option(
                session,
                &option.option,
                constraint,
                (index, domain),
                &mut columns,
                &mut defaults,
                &mut drafts,
            )?;
        }
        let has_default = defaults.iter().any(|d: &ColumnDefault| d.column == index);
        let column = &mut columns[index];
        if let Some(sequence) =
            column_sequence(session, def, &name.name, index, column, has_default)?
        {
            let id = GlobalId(session.catalog.next_id + sequences.len() as u64);
            sequences.push(sequence);
            defaults.push(ColumnDefault {
                column: index,
                sql: default_of(id),
            });
        }
    }
    for constraint in &create.constraints {
        if as_exclusion(constraint).is_none() && !rules.take_constraint(constraint) {
            drafts.push(table_constraint(constraint, &columns)?);
        }
    }
    rules.take_notes(notes);
    let drafts = without_duplicates(drafts);
    if drafts.iter().filter(|d| d.kind.is_primary()).count() > 1 {
        let message = format!(
            "multiple primary keys for table \"{}\" are not allowed",
            name.name
        );
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    for column in drafts.iter().flat_map(|d| &d.columns) {
        check_index(&columns[*column].ty)?;
    }
    if drafts.iter().any(|d| d.kind.nulls_are_equal()) {
        check_rules_known(session, "NULLS NOT DISTINCT")?;
    }
    if drafts.iter().any(|d| d.kind.is_deferrable()) {
        check_rules_known(session, "DEFERRABLE")?;
    }
    for draft in drafts.iter().filter(|d| d.kind.is_primary()) {
        for column in &draft.columns {
            columns[*column].nullable = false;
        }
    }
    // The sequences of columns have the ids before the table's.
    let first = session.catalog.next_id;
    let id = first + sequences.len() as u64;
    let keys = name_keys(session, drafts, schema.id, &name.name, &columns, id + 1)?;
    let mut taken = taken_names(session, schema.id);
    taken.extend(keys.iter().map(|key| key.name.clone()));
    let next_id = id + 1 + keys.len() as u64;
    let table = Table {
        shard: ShardId(id),
        columns,
        defaults,
        keys,
    };
    let mut item = Item {
        id: GlobalId(id),
        schema: schema.id,
        name: name.name,
        owner: session.role()?.id,
        create_sql: String::new(),
        depends_on: BTreeSet::new(),
        version: 1,
        kind: ItemKind::Table(table),
    };
    item.create_sql = crate::statement::create_sql(session.catalog, &item);
    check_defaults_last(session, &item)?;
    let mut rules = new_rules(session, &rules, &item, next_id)?;
    rules.extend(domains);
    if let CreateTableOptions::With(options) = &create.table_options {
        let parameters = table_parameters(options)?;
        rules.extend(parameters.filter(|_| check_rules_known(session, "WITH").is_ok()));
    }
    Ok(Plan::Ddl(DdlPlan::CreateTable(CreateItemPlan {
        rules,
        with: sequence_items(sequences, first, &item, taken),
        item,
        replaces: None,
        security: None,
        notices: vec![],
        temporary: TemporaryPlan {
            schema: None,
            on_commit,
        },
    })))
}

/// An error if the name is taken, or the plan to do nothing if that is wanted.
pub(crate) fn check_free(
    session: &SessionView<'_>,
    schema: SchemaId,
    name: &Name,
    if_not_exists: bool,
    tag: &str,
) -> Result<Option<Plan>, SqlError> {
    let catalog = session.catalog;
    if catalog.item_by_name(schema, &name.name).is_none() {
        match catalog.types.by_name(schema, &name.name) {
                None => return Ok(None),
                // A composite type is also in pg_class.
                Some(ty) if ty.as_composite().is_some() => {}
                Some(_) => return Err(type_exists(&name.name).with_hint(
                    "A relation has an associated type of the same name, so you must use a name that doesn't conflict with any existing type.",
                )),
            };
    }
    session.guard()?.check_creates_in(schema)?;
    let message = format!("relation \"{}\" already exists", name.name);
    if if_not_exists {
        Ok(Some(Plan::NoOp {
            tag: tag.to_owned(),
            notices: vec![Notice::info(
                SqlState::DUPLICATE_TABLE,
                format!("{message}, skipping"),
            )],
        }))
    } else {
        Err(SqlError::new(SqlState::DUPLICATE_TABLE, message))
    }
}

/// The collation that the definition of a column gives.
pub(super) fn column_collations(
    session: &SessionView<'_>,
    def: &ColumnDef,
    column: usize,
    ty: &SqlType,
    domain: Option<GlobalId>,
) -> Result<Option<Rule>, SqlError> {
    let mut options = def.options.iter();
    let given = options.find_map(|option| match &option.option {
        ColumnOption::Collation(name) => Some(name),
        _ => None,
    });
    let declared = session
        .declared_collation(ty, domain, given)?
        .map(|collation| collation.into_rule(column));
    Ok(declared.filter(|_| check_rules_known(session, "COLLATE").is_ok()))
}

pub(super) fn column_option(
    session: &SessionView<'_>,
    option: &ColumnOption,
    constraint: Option<String>,
    (index, domain): (usize, Option<GlobalId>),
    columns: &mut [Column],
    defaults: &mut Vec<ColumnDefault>,
    drafts: &mut Vec<KeyDraft>,
) -> Result<(), SqlError> {
    match option {
        ColumnOption::Null | ColumnOption::Collation(_) => {}
        ColumnOption::NotNull => columns[index].nullable = false,
        ColumnOption::Default(expr) => {
            if defaults.iter().any(|d| d.column == index) {
                let message = format!(
                    "multiple default values specified for column \"{}\"",
                    columns[index].name
                );
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            if let Some(sql) = check_default(session, expr, &columns[index], domain)? {
                defaults.push(ColumnDefault { column: index, sql });
            }
        }
        ColumnOption::PrimaryKey(key) => {
            drafts.push(KeyDraft {
                name: constraint,
                kind: KeyConstraintKind::Primary.checked(deferral(key.characteristics)?),
                columns: vec![index],
            });
        }
        ColumnOption::Unique(key) => {
            drafts.push(KeyDraft {
                name: constraint,
                kind: KeyConstraintKind::Unique.checked(deferral(key.characteristics)?),
                columns: vec![index],
            });
        }
        ColumnOption::Generated { .. } => {
            return Err(unsupported_feature("an identity column"));
        }
        _ => return Err(unsupported_feature("this column option")),
    }
    Ok(())
}

/// Checks that the default gives a value of the column's type. `None` for NULL, which is no default
/// unless it takes the place of a domain's.
pub(super) fn check_default(
    session: &SessionView<'_>,
    expr: &Expr,
    column: &Column,
    domain: Option<GlobalId>,
) -> Result<Option<String>, SqlError> {
    let planner = QueryContext::new(session, ParamTypes::forbidden());
    let typed = scalar_for(
        &planner,
        expr,
        &Scope::default(),
        "DEFAULT expressions",
        &column.ty,
    )
    .map_err(|e| match (e.sqlstate, expr) {
        // A sequence that does not exist is another matter.
        (SqlState::UNDEFINED_COLUMN | SqlState::UNDEFINED_TABLE, _)
            if !matches!(e.cause, Some(Cause::NoRelation(_))) =>
        {
            SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use column reference in DEFAULT expression",
            )
            .at(e.position.unwrap_or(0))
        }
        _ => e,
    })?;
    check_default_query(&planner, &typed.expr, (0, 0))?;
    if syntax::parse::stored::has_subquery(&expr.to_string())? {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in DEFAULT expression",
        ));
    }
    let found = typed.ty.clone();
    let at = position(expr.span());
    // The first release gives all rows of a statement the same value.
    if planner.is_random() && !session.catalog.level.has(Feature::RandomDefaults) {
        let message = "cannot use random() in DEFAULT expression until all nodes run this release";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint("SHOW NODES lists the version that each node runs.")
            .at(at));
    }
    let value = planner
        .coercer()
        .try_coerce(typed, &column.ty, CastContext::Assignment)
        .map_err(|e| match e {
            CoerceError::NoCast { .. } => {
                let message = format!(
                    "column \"{}\" is of type {} but default expression is of type {}",
                    column.name,
                    column.ty.base_name(),
                    found.base_name()
                );
                SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .at(at)
                    .with_hint("You will need to rewrite or cast the expression.")
            }
            CoerceError::Other(error) => error,
        })?;
    let is_null = matches!(value.as_literal(), Some(repr::Datum::Null));
    if is_null {
        return Ok(domain.map(|_| null_default(session.catalog, &column.ty)));
    }
    let sql = independent_expr(session, expr.to_string(), &[], |planner, expr| {
        let typed = scalar_for(
            planner,
            expr,
            &Scope::default(),
            "DEFAULT expressions",
            &column.ty,
        )?;
        let context = CastContext::Assignment;
        planner.coercer().coerce(typed, &column.ty, context)
    });
    let mut sql = with_types(&sql?);
    // PostgreSQL shows the type of a constant, and clients look for it.
    if column.ty.is_declared() && matches!(expr, Expr::Value(_)) {
        sql.push_str("::");
        sql.push_str(&type_sql(session.catalog, &column.ty));
    }
    Ok(Some(sql))
}

/// Gives constraints names that nothing else in the schema has, and ids from `next_id` on.
fn name_keys(
    session: &SessionView<'_>,
    drafts: Vec<KeyDraft>,
    schema: SchemaId,
    table: &str,
    columns: &[Column],
    next_id: u64,
) -> Result<Vec<KeyConstraint>, SqlError> {
    let mut taken = taken_names(session, schema);
    taken.insert(table.to_owned());
    let mut keys = vec![];
    for (i, draft) in drafts.into_iter().enumerate() {
        let name = match &draft.name {
            // The key's index has the name, too.
            Some(name) if taken.contains(name) => {
                let message = format!("relation \"{name}\" already exists");
                return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
            }
            Some(name) => name.clone(),
            None => draft.default_name(table, columns, &taken),
        };
        taken.insert(name.clone());
        keys.push(KeyConstraint {
            name,
            id: GlobalId(next_id + i as u64),
            kind: draft.kind,
            columns: draft.columns,
        });
    }
    Ok(keys)
}

/// Where the definition after each column begins.
fn next_columns(create: &CreateTable) -> impl Iterator<Item = usize> {
    let names = create.columns.iter().skip(1);
    let starts = names.map(|def| position(def.name.span));
    starts.chain([usize::MAX])
}

pub(super) fn table_constraint(
    constraint: &TableConstraint,
    columns: &[Column],
) -> Result<KeyDraft, SqlError> {
    let (name, kind, keys) = match constraint {
        TableConstraint::PrimaryKey(key) => {
            let kind = KeyConstraintKind::Primary.checked(deferral(key.characteristics)?);
            (&key.name, kind, &key.columns)
        }
        TableConstraint::Unique(key) => {
            let kind = match key.nulls_distinct {
                NullsDistinctOption::NotDistinct => KeyConstraintKind::UniqueNulls,
                NullsDistinctOption::Distinct | NullsDistinctOption::None => {
                    KeyConstraintKind::Unique
                }
            };
            let kind = kind.checked(deferral(key.characteristics)?);
            (&key.name, kind, &key.columns)
        }
        TableConstraint::Exclude(_) => return Err(unsupported_feature("an EXCLUDE constraint")),
        _ => return Err(unsupported_feature("this table constraint")),
    };
    let mut positions = vec![];
    for key in keys {
        let ident = index_column(key)?;
        let column = fold(ident);
        let Some(i) = columns.iter().position(|c| c.name == column) else {
            let message = format!("column \"{column}\" named in key does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(position(ident.span)));
        };
        if positions.contains(&i) {
            let what = if kind.is_primary() {
                "primary key"
            } else {
                "unique"
            };
            let message = format!("column \"{column}\" appears twice in {what} constraint");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message).at(position(ident.span)));
        }
        positions.push(i);
    }
    Ok(KeyDraft {
        name: name.as_ref().map(fold),
        kind,
        columns: positions,
    })
}

fn index_column(column: &IndexColumn) -> Result<&Ident, SqlError> {
    match &column.column.expr {
        Expr::Identifier(ident) => Ok(ident),
        other => Err(SqlError::syntax(Some(&other.to_string()))),
    }
}

fn refuse_extensions(create: &CreateTable) -> Result<(), SqlError> {
    let refused: [(bool, &str); 7] = [
        (create.query.is_some(), "CREATE TABLE AS"),
        (create.inherits.is_some(), "INHERITS"),
        (
            create.partition_by.is_some() || create.partition_of.is_some(),
            "a partitioned table",
        ),
        (create.or_replace, "CREATE OR REPLACE TABLE"),
        (
            create.external || create.dynamic || create.transient,
            "this kind of table",
        ),
        (
            create.clone.is_some() || create.on_cluster.is_some(),
            "this clause of CREATE TABLE",
        ),
        (
            create.order_by.is_some() || create.primary_key.is_some(),
            "this clause of CREATE TABLE",
        ),
    ];
    if let Some((_, what)) = refused.into_iter().find(|(refused, _)| *refused) {
        return Err(unsupported_feature(what));
    }
    match &create.table_options {
        CreateTableOptions::None | CreateTableOptions::With(_) => Ok(()),
        CreateTableOptions::Options(_)
        | CreateTableOptions::Plain(_)
        | CreateTableOptions::TableProperties(_) => {
            Err(unsupported_feature("these options of CREATE TABLE"))
        }
    }
}

/// The columns and constraints of a table as SQL.
pub(crate) fn definition(catalog: &Catalog, table: &Table, rules: &[Rule]) -> String {
    let mut parts = vec![];
    let columns = table.columns.iter().enumerate();
    for (i, column) in columns.filter(|(_, column)| !column.is_dropped()) {
        let mut domains = rules.iter().filter_map(Rule::domain);
        let domain = domains.find(|(column, _)| *column == i);
        let ty = match domain.and_then(|(_, domain)| catalog.types.get(domain)) {
            Some(domain) => full_name(catalog, domain),
            None => type_sql(catalog, &column.ty),
        };
        let mut part = format!("{} {ty}", quote(&column.name));
        if let Some(collation) = DeclaredCollation::of_column(rules, i) {
            part.push_str(&format!(
                " COLLATE {}",
                crate::types::collation::collation_sql(catalog, &collation)
            ));
        }
        if let Some(sql) = generation_of(rules, i) {
            part.push_str(&format!(" GENERATED ALWAYS AS ({sql}) STORED"));
        }
        if let Some(default) = table.defaults.iter().find(|d| d.column == i) {
            part.push_str(&format!(" DEFAULT {}", default.sql));
        }
        if !column.nullable {
            part.push_str(" NOT NULL");
        }
        parts.push(part);
    }
    for key in table.keys.iter().filter(|key| key.kind.is_constraint()) {
        let names: Vec<String> = key
            .columns
            .iter()
            .map(|c| quote(&table.columns[*c].name))
            .collect();
        parts.push(format!(
            "CONSTRAINT {} {} ({}){}",
            quote(&key.name),
            key_words(key.kind),
            names.join(", "),
            deferral_words(key.kind.deferral())
        ));
    }
    for rule in rules {
        let (name, definition) = match rule {
            Rule::Check(check) => (&check.name, check_definition(check, true)),
            Rule::ForeignKey(key) => {
                let definition = foreign_key_definition(catalog, table, key, true);
                (&key.name, definition)
            }
            Rule::Generated(_)
            | Rule::IndexPredicate { .. }
            | Rule::IndexOrder { .. }
            | Rule::Declared(_)
            | Rule::Domain { .. } => continue,
        };
        parts.push(format!("CONSTRAINT {} {definition}", quote(name)));
    }
    parts.extend(super::exclusion::definitions(catalog, rules));
    format!("({})", parts.join(", "))
}

/// How the definition of a key begins.
pub fn key_words(kind: KeyConstraintKind) -> &'static str {
    match (kind.is_primary(), kind.nulls_are_equal()) {
        (true, _) => "PRIMARY KEY",
        (false, false) => "UNIQUE",
        (false, true) => "UNIQUE NULLS NOT DISTINCT",
    }
}
