//! CREATE.

use crate::ast::{
    CreateCluster, CreateIndex, CreateSchema, CreateView, NoOp, OptionValue, Statement, WithOption,
    sql,
};
use crate::extension::is_built_in;
use crate::name::quote;
use crate::parse;
use crate::parse::access::login::{create_access_token, create_login_rule};
use crate::parse::access::policy::create_policy;
use crate::parse::access::role::create_role;
use crate::parse::admin::create_join_token;
use crate::parse::connector::external::{create_connection, create_secret};
use crate::parse::connector::ingest::{
    create_source, create_table_from_source, peek_table_from_source,
};
use crate::parse::connector::sink::create_sink;
use crate::parse::control::set::setting_value;
use crate::parse::ddl::aggregate::create_aggregate;
use crate::parse::ddl::constraint_notes::constraint_notes;
use crate::parse::ddl::create_as::{create_table_as, peek_create_table_as};
use crate::parse::ddl::function::create_function;
use crate::parse::ddl::like::create_table_like;
use crate::parse::ddl::sequence::create_sequence;
use crate::parse::ddl::text_object::create_text_object;
use crate::parse::ddl::trigger::create_trigger;
use crate::parse::ddl::types::{create_domain, create_type};
use crate::parse::option::{self, parenthesized_options};
use crate::parse::{Parse, StatementParser, query, unsupported_after};
use repr::{SqlError, SqlState};
use sqlparser::ast::{Expr, Ident, OrderBySort};
use sqlparser::tokenizer::Token;

pub(super) fn create(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    // Dispatch on the word after CREATE [OR REPLACE] [TEMPORARY].
    let mut n = 1;
    let or_replace = parser.word(1).as_deref() == Some("OR");
    if or_replace {
        n = 3;
    }
    if matches!(parser.word(n).as_deref(), Some("GLOBAL" | "LOCAL")) {
        n += 1;
    }
    let modifier = parser.word(n);
    let temporary = matches!(modifier.as_deref(), Some("TEMP" | "TEMPORARY"));
    if temporary || matches!(modifier.as_deref(), Some("UNLOGGED" | "UNIQUE" | "DEFAULT")) {
        n += 1;
    }
    let kind = parser.word(n).unwrap_or_default();
    match kind.as_str() {
        "TABLE" => create_table(parser),
        "VIEW" | "MATERIALIZED" | "RECURSIVE" => {
            parser.expect("CREATE")?;
            parser.accept(&["OR", "REPLACE"]);
            if !parser.accept(&["GLOBAL"]) {
                parser.accept(&["LOCAL"]);
            }
            parser.accept(&["TEMPORARY"]);
            parser.accept(&["TEMP"]);
            create_view(parser, or_replace, temporary)
        }
        "INDEX" => create_index(parser),
        "CLUSTER" => create_cluster(parser),
        "JOIN" => create_join_token(parser),
        "SOURCE" => create_source(parser),
        "SINK" => create_sink(parser),
        "SEQUENCE" => create_sequence(parser, temporary),
        "TYPE" => create_type(parser),
        "SECRET" => create_secret(parser),
        "AUTHENTICATION" => create_login_rule(parser),
        "ACCESS" if parser.word(n + 1).as_deref() == Some("TOKEN") => create_access_token(parser),
        "CONNECTION" => create_connection(parser),
        "DOMAIN" => create_domain(parser),
        "SCHEMA" => create_schema(parser),
        "ROLE" => create_role(parser, "ROLE"),
        "USER" => create_role(parser, "USER"),
        "GROUP" => create_role(parser, "GROUP"),
        "DATABASE" => {
            parser.expect("CREATE")?;
            parser.expect("DATABASE")?;
            let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
            let name = parser.ident()?;
            let (mut owner, mut template, mut locale) = (None, None, DatabaseLocale::default());
            if let Some(option) = database_options(parser, &mut owner, &mut template, &mut locale)?
            {
                return Ok(parse::unsupported(
                    parser,
                    &format!("a database with this {option} option"),
                ));
            }
            Ok(Statement::CreateDatabase {
                name,
                owner,
                template,
                collation: locale.collation(),
                if_not_exists,
            })
        }
        "" => {
            parser.expect("CREATE")?;
            Err(parser.unexpected())
        }
        "EXTENSION" => create_extension(parser),
        "FUNCTION" | "PROCEDURE" => create_function(parser),
        "POLICY" => create_policy(parser),
        "TRIGGER" | "CONSTRAINT" => create_trigger(parser),
        "AGGREGATE" => create_aggregate(parser),
        "COLLATION" => create_text_object(parser),
        "TEXT" if parser.word(n + 2).as_deref() == Some("CONFIGURATION") => {
            create_text_object(parser)
        }
        "OPERATOR" | "RULE" | "PUBLICATION" | "SUBSCRIPTION" | "STATISTICS" | "CAST"
        | "CONVERSION" | "LANGUAGE" | "TABLESPACE" | "SERVER" | "FOREIGN" | "EVENT" | "TEXT"
        | "ACCESS" => Ok(parse::unsupported(parser, &format!("CREATE {kind}"))),
        _ => {
            parser.expect("CREATE")?;
            Err(parser.unexpected())
        }
    }
}

/// Accepts only extensions whose features are built in. Dumps create `plpgsql` even if they have no
/// functions.
fn create_extension(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("EXTENSION")?;
    parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = crate::parse::fold(&parser.ident()?);
    if !is_built_in(&name) {
        return Ok(parse::unsupported(parser, &format!("the extension {name}")));
    }
    parser.skip_rest();
    Ok(Statement::NoOp(NoOp {
        tag: "CREATE EXTENSION",
        warning: None,
    }))
}

/// The options of CREATE DATABASE that choose its collation.
#[derive(Default)]
struct DatabaseLocale {
    locale: Option<String>,
    lc_collate: Option<String>,
    icu_locale: Option<String>,
    is_icu: bool,
}

impl DatabaseLocale {
    fn collation(self) -> Option<String> {
        if self.is_icu {
            let locale = self.icu_locale.or(self.locale)?;
            return Some(format!(
                "{}-x-icu",
                locale.split('.').next()?.replace('_', "-")
            ));
        }
        let name = self.lc_collate.or(self.locale)?;
        let is_by_bytes = matches!(
            name.to_lowercase().as_str(),
            "c" | "posix" | "c.utf8" | "c.utf-8"
        );
        Some(if is_by_bytes { "C".to_owned() } else { name })
    }
}

/// Passes over options that say what is so anyway, or that nothing depends on yet; returns the
/// first other one.
fn database_options(
    parser: &mut StatementParser<'_>,
    owner: &mut Option<Ident>,
    template: &mut Option<String>,
    locale: &mut DatabaseLocale,
) -> Parse<Option<String>> {
    parser.accept(&["WITH"]);
    while let Some(option) = parser.word(0) {
        parser.sqlparser.advance_token();
        if option == "CONNECTION" {
            parser.expect("LIMIT")?;
        }
        parser.accept_token(&Token::Eq);
        if option == "OWNER" {
            *owner = Some(parser.ident()?);
            continue;
        }
        if option == "TEMPLATE" {
            *template = (!parser.accept(&["DEFAULT"]))
                .then(|| setting_value(parser))
                .transpose()?;
            continue;
        }
        let written = setting_value(parser)?;
        let value = written.to_lowercase();
        let given = (value != "default").then_some(written);
        match option.as_str() {
            "LOCALE" => locale.locale = given,
            "LC_COLLATE" => locale.lc_collate = given,
            "ICU_LOCALE" => locale.icu_locale = given,
            "LOCALE_PROVIDER" => locale.is_icu = value == "icu",
            _ => {}
        }
        let is_so = match option.as_str() {
            "STRATEGY" | "TABLESPACE" | "LOCALE" | "LC_COLLATE" | "ICU_LOCALE" => true,
            // Upper and lower case are those of Unicode in every locale.
            "LC_CTYPE" => true,
            "CONNECTION" => value == "-1",
            "ALLOW_CONNECTIONS" => matches!(value.as_str(), "true" | "on" | "1"),
            "IS_TEMPLATE" => matches!(value.as_str(), "false" | "off" | "0"),
            "LOCALE_PROVIDER" => matches!(value.as_str(), "libc" | "icu" | "default"),
            "ENCODING" => matches!(value.as_str(), "utf8" | "utf-8" | "unicode" | "default"),
            _ => false,
        };
        if !is_so {
            return Ok(Some(option));
        }
    }
    Ok(None)
}

fn create_table(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    if peek_table_from_source(parser) {
        return create_table_from_source(parser);
    }
    if peek_create_table_as(parser) {
        return create_table_as(parser);
    }
    let notes = constraint_notes(parser, true);
    if let Some(like) = create_table_like(parser, &notes)? {
        return Ok(like);
    }
    match parser.sql(|p| p.parse_statement())? {
        sql::Statement::CreateTable(table) => Ok(Statement::CreateTable(Box::new(table), notes)),
        _ => Err(parser.unexpected()),
    }
}

fn create_view(
    parser: &mut StatementParser<'_>,
    or_replace: bool,
    temporary: bool,
) -> Parse<Statement> {
    let recursive = parser.accept(&["RECURSIVE"]);
    let materialized = !recursive && parser.accept(&["MATERIALIZED"]);
    parser.expect("VIEW")?;
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = parser.object_name()?;
    let mut columns = vec![];
    if parser.accept_token(&Token::LParen) {
        columns = idents(parser)?;
        parser.expect_token(&Token::RParen)?;
    } else if recursive {
        return Err(parser.unexpected());
    }
    let cluster = if materialized {
        in_cluster(parser)?
    } else {
        None
    };
    let mut options = if parser.accept(&["WITH"]) {
        parenthesized_options(parser)?
    } else {
        vec![]
    };
    parser.expect("AS")?;
    let first = parser.sqlparser.peek_token_ref();
    let (query_start, start) = (
        crate::ast::position(first.span),
        parser.source.byte_range(first).start,
    );
    let mut query = query::query(parser)?;
    let end = parser.consumed_end();
    let mut query_text = parser.source.text()[start..end.max(start)].to_owned();
    let mut query_start = query_start;
    if recursive {
        let names: Vec<String> = columns
            .iter()
            .map(|c| quote(&crate::parse::fold(c)))
            .collect();
        let names = names.join(", ");
        let own = match name.0.last().and_then(|part| part.as_ident()) {
            Some(ident) => quote(&crate::parse::fold(ident)),
            None => return Err(parser.unexpected()),
        };
        query_text =
            format!("WITH RECURSIVE {own} ({names}) AS ({query_text}) SELECT {names} FROM {own}");
        (query.query, parser.clauses) = crate::parse::parse_query(&query_text)?;
        query_start = 1;
    }
    if query.as_of.is_some() {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "AS OF is not allowed in the definition of a view",
        ));
    }
    // A view is always up to date, also one that is to be filled later.
    if materialized && !parser.accept(&["WITH", "DATA"]) {
        parser.accept(&["WITH", "NO", "DATA"]);
    }
    if !materialized {
        options.extend(check_option(parser));
    }
    Ok(Statement::CreateView(CreateView {
        name,
        columns,
        query: query.query,
        query_text,
        query_start,
        or_replace,
        if_not_exists,
        temporary,
        materialized,
        cluster,
        options,
    }))
}

/// WITH CHECK OPTION, as the option that means the same.
fn check_option(parser: &mut StatementParser<'_>) -> Option<WithOption> {
    let value = if parser.accept(&["WITH", "LOCAL", "CHECK", "OPTION"]) {
        "local"
    } else if parser.accept(&["WITH", "CASCADED", "CHECK", "OPTION"])
        || parser.accept(&["WITH", "CHECK", "OPTION"])
    {
        "cascaded"
    } else {
        return None;
    };
    Some(WithOption {
        name: "check_option".to_owned(),
        value: Some(OptionValue::Word(value.to_owned())),
    })
}

fn create_index(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    let default = parser.accept(&["DEFAULT"]);
    let unique = parser.accept(&["UNIQUE"]);
    parser.expect("INDEX")?;
    let concurrently = parser.accept(&["CONCURRENTLY"]);
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let named = !parser.peek_words(&["ON"]) && !parser.peek_words(&["IN", "CLUSTER"]);
    let name = if named { Some(parser.ident()?) } else { None };
    let cluster = in_cluster(parser)?;
    parser.expect("ON")?;
    parser.accept(&["ONLY"]);
    let on = parser.object_name()?;
    let method = if parser.accept(&["USING"]) {
        Some(parser.ident()?)
    } else {
        None
    };
    let (mut options, mut classes) = (vec![], vec![]);
    let keys = if default && !parser.peek_is(&Token::LParen) {
        None
    } else {
        Some(index_keys(parser, &mut options, &mut classes)?)
    };
    let included = if parser.accept(&["INCLUDE"]) {
        parser
            .sql(|p| p.parse_parenthesized(|p| p.parse_comma_separated(|p| p.parse_identifier())))?
    } else {
        vec![]
    };
    let nulls_distinct = !parser.accept(&["NULLS", "NOT", "DISTINCT"]);
    if nulls_distinct {
        parser.accept(&["NULLS", "DISTINCT"]);
    }
    let parameters = if parser.accept(&["WITH"]) {
        parenthesized_options(parser)?
    } else {
        vec![]
    };
    // There is one place for all data.
    if parser.accept(&["TABLESPACE"]) {
        parser.ident()?;
    }
    let predicate = if parser.accept(&["WHERE"]) {
        Some(parser.expr()?)
    } else {
        None
    };
    if parser.word(0).is_some() {
        return unsupported_after(parser, "CREATE INDEX with");
    }
    Ok(Statement::CreateIndex(CreateIndex {
        name,
        if_not_exists,
        unique,
        concurrently,
        cluster,
        on,
        method,
        keys,
        included,
        options,
        classes,
        parameters,
        nulls_distinct,
        predicate,
    }))
}

/// `(expr [class] [ASC|DESC] [NULLS FIRST|LAST], ...)`: the keys. Their order as `indoption` has
/// it, and their operator classes, change no answer: an arrangement has no order.
fn index_keys(
    parser: &mut StatementParser<'_>,
    options: &mut Vec<u8>,
    classes: &mut Vec<Option<String>>,
) -> Parse<Vec<Expr>> {
    parser.expect_token(&Token::LParen)?;
    let mut keys = vec![];
    loop {
        let key = parser.sql(|p| p.parse_create_index_expr())?;
        let class = key.operator_class.as_ref().and_then(|class| class.0.last());
        classes.push(
            class
                .and_then(|part| part.as_ident())
                .map(crate::parse::fold),
        );
        let order = &key.column.options;
        let is_desc = matches!(order.sort, Some(OrderBySort::Desc));
        let nulls_first = order.nulls_first.unwrap_or(is_desc);
        options.push(u8::from(is_desc) | u8::from(nulls_first) << 1);
        keys.push(key.column.expr);
        if !parser.accept_token(&Token::Comma) {
            break;
        }
    }
    parser.expect_token(&Token::RParen)?;
    Ok(keys)
}

fn create_cluster(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("CLUSTER")?;
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = parser.ident()?;
    let options = if parser.peek_is(&Token::LParen) {
        parenthesized_options(parser)?
    } else if parser.at_end() {
        vec![]
    } else {
        option::options(parser)?
    };
    Ok(Statement::CreateCluster(CreateCluster {
        name,
        if_not_exists,
        options,
    }))
}

fn create_schema(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("SCHEMA")?;
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = if parser.peek_words(&["AUTHORIZATION"]) {
        None
    } else {
        Some(parser.object_name()?)
    };
    let owner = if parser.accept(&["AUTHORIZATION"]) {
        Some(parser.ident()?)
    } else {
        None
    };
    if parser.word(0).is_some() {
        return unsupported_after(parser, "CREATE SCHEMA with");
    }
    Ok(Statement::CreateSchema(CreateSchema {
        name,
        owner,
        if_not_exists,
    }))
}

pub(crate) fn in_cluster(parser: &mut StatementParser<'_>) -> Parse<Option<Ident>> {
    if parser.accept(&["IN", "CLUSTER"]) {
        Ok(Some(parser.ident()?))
    } else {
        Ok(None)
    }
}

pub(crate) fn idents(parser: &mut StatementParser<'_>) -> Parse<Vec<Ident>> {
    let mut idents = vec![parser.ident()?];
    while parser.accept_token(&Token::Comma) {
        idents.push(parser.ident()?);
    }
    Ok(idents)
}
