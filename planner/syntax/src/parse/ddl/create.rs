//! CREATE.

use crate::ast::{
    CreateCluster, CreateIndex, CreateSchema, CreateView, NoOp, Statement, WithOption, sql,
};
use crate::extension::is_built_in;
use crate::name::quote;
use crate::parse::{Front, Parse};
use repr::{SqlError, SqlState};
use sqlparser::ast::{Expr, Ident, OrderBySort};
use sqlparser::tokenizer::Token;

impl Front<'_> {
    pub(super) fn create(&mut self) -> Parse<Statement> {
        // What follows CREATE [OR REPLACE] [TEMPORARY] decides.
        let mut n = 1;
        let or_replace = self.word(1).as_deref() == Some("OR");
        if or_replace {
            n = 3;
        }
        if matches!(self.word(n).as_deref(), Some("GLOBAL" | "LOCAL")) {
            n += 1;
        }
        let modifier = self.word(n);
        let temporary = matches!(modifier.as_deref(), Some("TEMP" | "TEMPORARY"));
        if temporary || matches!(modifier.as_deref(), Some("UNLOGGED" | "UNIQUE" | "DEFAULT")) {
            n += 1;
        }
        let kind = self.word(n).unwrap_or_default();
        match kind.as_str() {
            "TABLE" => self.create_table(),
            "VIEW" | "MATERIALIZED" | "RECURSIVE" => {
                self.expect("CREATE")?;
                self.accept(&["OR", "REPLACE"]);
                if !self.accept(&["GLOBAL"]) {
                    self.accept(&["LOCAL"]);
                }
                self.accept(&["TEMPORARY"]);
                self.accept(&["TEMP"]);
                self.create_view(or_replace, temporary)
            }
            "INDEX" => self.create_index(),
            "CLUSTER" => self.create_cluster(),
            "JOIN" => self.create_join_token(),
            "SOURCE" => self.create_source(),
            "SINK" => self.create_sink(),
            "SEQUENCE" => self.create_sequence(temporary),
            "TYPE" => self.create_type(),
            "SECRET" => self.create_secret(),
            "AUTHENTICATION" => self.create_login_rule(),
            "ACCESS" if self.word(n + 1).as_deref() == Some("TOKEN") => self.create_access_token(),
            "CONNECTION" => self.create_connection(),
            "DOMAIN" => self.create_domain(),
            "SCHEMA" => self.create_schema(),
            "ROLE" => self.create_role("ROLE"),
            "USER" => self.create_role("USER"),
            "GROUP" => self.create_role("GROUP"),
            "DATABASE" => {
                self.expect("CREATE")?;
                self.expect("DATABASE")?;
                let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
                let name = self.ident()?;
                let mut owner = None;
                if let Some(option) = self.database_options(&mut owner)? {
                    return Ok(self.unsupported(&format!("a database with this {option} option")));
                }
                Ok(Statement::CreateDatabase {
                    name,
                    owner,
                    if_not_exists,
                })
            }
            "" => {
                self.expect("CREATE")?;
                Err(self.unexpected())
            }
            "EXTENSION" => self.create_extension(),
            "FUNCTION" | "PROCEDURE" | "TRIGGER" | "AGGREGATE" | "OPERATOR" | "RULE" | "POLICY"
            | "PUBLICATION" | "SUBSCRIPTION" | "STATISTICS" | "COLLATION" | "CAST"
            | "CONVERSION" | "LANGUAGE" | "TABLESPACE" | "SERVER" | "FOREIGN" | "EVENT"
            | "TEXT" | "ACCESS" => Ok(self.unsupported(&format!("CREATE {kind}"))),
            _ => {
                self.expect("CREATE")?;
                Err(self.unexpected())
            }
        }
    }

    /// What these bring is built in. Dumps ask for the language of PostgreSQL's functions even if they have none.
    fn create_extension(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("EXTENSION")?;
        self.accept(&["IF", "NOT", "EXISTS"]);
        let name = crate::parse::fold(&self.ident()?);
        if !is_built_in(&name) {
            return Ok(self.unsupported(&format!("the extension {name}")));
        }
        self.skip_rest();
        Ok(Statement::NoOp(NoOp {
            tag: "CREATE EXTENSION",
            warning: None,
        }))
    }

    /// Passes over options that say what is so anyway, or that nothing depends on yet; returns the first other one.
    fn database_options(&mut self, owner: &mut Option<Ident>) -> Parse<Option<String>> {
        self.accept(&["WITH"]);
        while let Some(option) = self.word(0) {
            self.parser.advance_token();
            if option == "CONNECTION" {
                self.expect("LIMIT")?;
            }
            self.accept_token(&Token::Eq);
            if option == "OWNER" {
                *owner = Some(self.ident()?);
                continue;
            }
            let value = self.setting_value()?.to_lowercase();
            let is_so = match option.as_str() {
                "STRATEGY" | "TABLESPACE" => true,
                "CONNECTION" => value == "-1",
                // Empty databases; others would have to be copied.
                "TEMPLATE" => matches!(value.as_str(), "template0" | "template1" | "default"),
                "ALLOW_CONNECTIONS" => matches!(value.as_str(), "true" | "on" | "1"),
                "IS_TEMPLATE" => matches!(value.as_str(), "false" | "off" | "0"),
                "LOCALE_PROVIDER" => matches!(value.as_str(), "libc" | "default"),
                "ENCODING" => matches!(value.as_str(), "utf8" | "utf-8" | "unicode" | "default"),
                "LOCALE" | "LC_COLLATE" | "LC_CTYPE" => {
                    matches!(
                        value.as_str(),
                        "c" | "posix" | "c.utf8" | "c.utf-8" | "default"
                    )
                }
                _ => false,
            };
            if !is_so {
                return Ok(Some(option));
            }
        }
        Ok(None)
    }

    fn create_table(&mut self) -> Parse<Statement> {
        if self.peek_table_from_source() {
            return self.create_table_from_source();
        }
        if self.peek_create_table_as() {
            return self.create_table_as();
        }
        let notes = self.constraint_notes(true);
        if let Some(like) = self.create_table_like(&notes)? {
            return Ok(like);
        }
        match self.sql(|p| p.parse_statement())? {
            sql::Statement::CreateTable(table) => {
                Ok(Statement::CreateTable(Box::new(table), notes))
            }
            _ => Err(self.unexpected()),
        }
    }

    fn create_view(&mut self, or_replace: bool, temporary: bool) -> Parse<Statement> {
        let recursive = self.accept(&["RECURSIVE"]);
        let materialized = !recursive && self.accept(&["MATERIALIZED"]);
        self.expect("VIEW")?;
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let name = self.object_name()?;
        let mut columns = vec![];
        if self.accept_token(&Token::LParen) {
            columns = self.idents()?;
            self.expect_token(&Token::RParen)?;
        } else if recursive {
            return Err(self.unexpected());
        }
        let cluster = match materialized {
            true => self.in_cluster()?,
            false => None,
        };
        if self.accept(&["WITH"]) {
            let options = self.parenthesized_options()?;
            if let Some(refused) = refused_option(&options, materialized)? {
                self.skip_rest();
                return Ok(refused);
            }
        }
        self.expect("AS")?;
        let first = self.parser.peek_token_ref();
        let (query_start, start) = (
            crate::ast::position(first.span),
            self.source.byte_range(first).start,
        );
        let mut query = self.query()?;
        let end = self.source.byte_range(self.last_token()).end;
        let mut query_text = self.source.text()[start..end.max(start)].to_owned();
        let mut query_start = query_start;
        if recursive {
            let names: Vec<String> = columns
                .iter()
                .map(|c| quote(&crate::parse::fold(c)))
                .collect();
            let names = names.join(", ");
            let own = match name.0.last().and_then(|part| part.as_ident()) {
                Some(ident) => quote(&crate::parse::fold(ident)),
                None => return Err(self.unexpected()),
            };
            query_text = format!(
                "WITH RECURSIVE {own} ({names}) AS ({query_text}) SELECT {names} FROM {own}"
            );
            query.query = crate::parse::parse_query(&query_text)?;
            query_start = 1;
        }
        if query.as_of.is_some() {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "AS OF is not allowed in the definition of a view",
            ));
        }
        // A view is always up to date, also one that is to be filled later.
        if materialized && !self.accept(&["WITH", "DATA"]) {
            self.accept(&["WITH", "NO", "DATA"]);
        }
        if self.peek_words(&["WITH", "CHECK"])
            || self.peek_words(&["WITH", "LOCAL", "CHECK"])
            || self.peek_words(&["WITH", "CASCADED", "CHECK"])
        {
            return Ok(self.unsupported("WITH CHECK OPTION"));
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
        }))
    }

    fn create_index(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        let default = self.accept(&["DEFAULT"]);
        let unique = self.accept(&["UNIQUE"]);
        self.expect("INDEX")?;
        self.accept(&["CONCURRENTLY"]);
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let named = !self.peek_words(&["ON"]) && !self.peek_words(&["IN", "CLUSTER"]);
        let name = match named {
            true => Some(self.ident()?),
            false => None,
        };
        let cluster = self.in_cluster()?;
        self.expect("ON")?;
        self.accept(&["ONLY"]);
        let on = self.object_name()?;
        let method = match self.accept(&["USING"]) {
            true => Some(self.ident()?),
            false => None,
        };
        let (mut options, mut classes) = (vec![], vec![]);
        let keys = match default && !self.peek_is(&Token::LParen) {
            true => None,
            false => Some(self.index_keys(&mut options, &mut classes)?),
        };
        let included = match self.accept(&["INCLUDE"]) {
            true => self.sql(|p| {
                p.parse_parenthesized(|p| p.parse_comma_separated(|p| p.parse_identifier()))
            })?,
            false => vec![],
        };
        let nulls_distinct = !self.accept(&["NULLS", "NOT", "DISTINCT"]);
        if nulls_distinct {
            self.accept(&["NULLS", "DISTINCT"]);
        }
        let parameters = match self.accept(&["WITH"]) {
            true => self.parenthesized_options()?,
            false => vec![],
        };
        // There is one place for all data.
        if self.accept(&["TABLESPACE"]) {
            self.ident()?;
        }
        let predicate = match self.accept(&["WHERE"]) {
            true => Some(self.expr()?),
            false => None,
        };
        if self.word(0).is_some() {
            return self.unsupported_after("CREATE INDEX with");
        }
        Ok(Statement::CreateIndex(CreateIndex {
            name,
            if_not_exists,
            unique,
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

    /// `(expr [class] [ASC|DESC] [NULLS FIRST|LAST], ...)`: the keys. Their order as `indoption` has it, and their operator classes, change
    /// no answer: an arrangement has no order.
    fn index_keys(
        &mut self,
        options: &mut Vec<u8>,
        classes: &mut Vec<Option<String>>,
    ) -> Parse<Vec<Expr>> {
        self.expect_token(&Token::LParen)?;
        let mut keys = vec![];
        loop {
            let key = self.sql(|p| p.parse_create_index_expr())?;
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
            if !self.accept_token(&Token::Comma) {
                break;
            }
        }
        self.expect_token(&Token::RParen)?;
        Ok(keys)
    }

    fn create_cluster(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("CLUSTER")?;
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let name = self.ident()?;
        let options = if self.peek_is(&Token::LParen) {
            self.parenthesized_options()?
        } else if self.at_end() {
            vec![]
        } else {
            self.options()?
        };
        Ok(Statement::CreateCluster(CreateCluster {
            name,
            if_not_exists,
            options,
        }))
    }

    fn create_schema(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("SCHEMA")?;
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let name = match self.peek_words(&["AUTHORIZATION"]) {
            true => None,
            false => Some(self.object_name()?),
        };
        let owner = match self.accept(&["AUTHORIZATION"]) {
            true => Some(self.ident()?),
            false => None,
        };
        if self.word(0).is_some() {
            return self.unsupported_after("CREATE SCHEMA with");
        }
        Ok(Statement::CreateSchema(CreateSchema {
            name,
            owner,
            if_not_exists,
        }))
    }

    pub(crate) fn in_cluster(&mut self) -> Parse<Option<Ident>> {
        match self.accept(&["IN", "CLUSTER"]) {
            true => Ok(Some(self.ident()?)),
            false => Ok(None),
        }
    }

    pub(crate) fn idents(&mut self) -> Parse<Vec<Ident>> {
        let mut idents = vec![self.ident()?];
        while self.accept_token(&Token::Comma) {
            idents.push(self.ident()?);
        }
        Ok(idents)
    }
}

/// What a view refuses of `WITH (...)`. Options that say what is so anyway are passed over.
fn refused_option(options: &[WithOption], materialized: bool) -> Parse<Option<Statement>> {
    for option in options {
        let name = option.name.as_str();
        let hint = match name {
            "security_barrier" => {
                "Errors of a query's conditions can show values of rows that a view leaves out. Those of a materialized view cannot: it holds only its own rows."
            }
            "security_invoker" => "Leave the option out.",
            "check_option" => "Add a CHECK constraint to the table, or leave the option out.",
            _ => "",
        };
        if materialized || hint.is_empty() {
            let message = format!("unrecognized parameter \"{name}\"");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        if option.as_bool() != Some(false) {
            return Ok(Some(Statement::Unsupported {
                what: format!("the option {name} of a view"),
                hint: Some(hint.to_owned()),
            }));
        }
    }
    Ok(None)
}
