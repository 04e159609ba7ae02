//! The options of CREATE COLLATION and of CREATE TEXT SEARCH CONFIGURATION, and the changes of a mapping.

use crate::session::{PG_CATALOG, SessionView};
use crate::types::collation::{DEFAULT, collation_named, is_by_bytes};
use catalog::text_objects::{TextDefinition, TextObjectKind, TokenMapping};
use plan::scalar::func::{configuration_named, dictionary_named};
use repr::error::Result;
use repr::{Notice, SqlError, SqlState};
use std::collections::BTreeMap;
use syntax::ast::MappingChange;
use syntax::ast::sql::{Ident, ObjectName};
use syntax::name::{Name, quote};
use syntax::parse::fold;
use text_search::parser::TokenKind;

type Options<'a> = BTreeMap<&'a str, &'a [String]>;

pub(super) fn define(
    session: &SessionView<'_>,
    kind: TextObjectKind,
    given: &[(String, Vec<String>)],
) -> Result<TextDefinition> {
    let known: &[&str] = match kind {
        TextObjectKind::Collation => &[
            "from",
            "locale",
            "lc_collate",
            "lc_ctype",
            "provider",
            "deterministic",
            "version",
        ],
        TextObjectKind::Configuration => &["copy", "parser"],
    };
    let mut options = Options::new();
    for (name, value) in given {
        if !known.contains(&name.as_str()) {
            return Err(syntax_error(format!(
                "{} attribute \"{name}\" not recognized",
                kind.name()
            )));
        }
        if options.insert(name, value).is_some() {
            return Err(syntax_error(CONFLICT));
        }
    }
    match kind {
        TextObjectKind::Collation => order(session, &options).map(TextDefinition::Collation),
        TextObjectKind::Configuration => {
            mapping(session, &options).map(TextDefinition::Configuration)
        }
    }
}

const CONFLICT: &str = "conflicting or redundant options";

fn syntax_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

/// The name of the built-in collation with the order that the options describe.
fn order(session: &SessionView<'_>, options: &Options<'_>) -> Result<String> {
    let value = |name: &str| options.get(name).map(|parts| parts.join("."));
    if options.contains_key("locale") && options.contains_key("lc_collate")
        || options.contains_key("from") && options.len() > 1
    {
        return Err(syntax_error(CONFLICT));
    }
    if let Some(other) = options.get("from") {
        let order = session.collation(&Name::from_folded(other)?)?.order;
        return if order == DEFAULT {
            Err(invalid("collation \"default\" cannot be copied"))
        } else {
            Ok(order)
        };
    }
    match value("deterministic")
        .map(|value| value.to_lowercase())
        .as_deref()
    {
        None | Some("true" | "on" | "1") => {}
        Some("false" | "off" | "0") => {
            let hint = "Use citext, or an index on lower(column), to ignore case.";
            return Err(SqlError::unsupported("a nondeterministic collation", hint));
        }
        Some(_) => return Err(syntax_error("deterministic requires a Boolean value")),
    }
    let locale = value("locale").or_else(|| value("lc_collate"));
    let locale = locale.ok_or_else(|| invalid("parameter \"locale\" must be specified"))?;
    let name = match value("provider")
        .map(|value| value.to_lowercase())
        .as_deref()
    {
        Some("icu") if !is_by_bytes(&locale) => collation::name_of_icu_locale(&locale),
        None | Some("icu" | "libc") => locale.clone(),
        Some(other) => return Err(invalid(format!("unrecognized collation provider: {other}"))),
    };
    collation_named(session.catalog, &name).ok().filter(|name| name != DEFAULT).ok_or_else(|| {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("could not create locale \"{locale}\"")).with_hint(
            "Locales have names such as 'en_US.UTF-8', or with provider = icu 'de-u-co-phonebk'. The options of ICU are co, ka, kc, kf, kn, ks and kv.",
        )
    })
}

fn mapping(session: &SessionView<'_>, options: &Options<'_>) -> Result<TokenMapping> {
    match (options.get("parser"), options.get("copy")) {
        (Some(_), Some(_)) => Err(syntax_error("cannot specify both PARSER and COPY options")),
        (None, None) => Err(invalid("text search parser is required")),
        (Some(parser), None) => match parser.join(".").trim_prefix(PG_CATALOG).trim_prefix('.') {
            "default" => Ok(TokenMapping::new()),
            other => Err(SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("text search parser \"{other}\" does not exist"),
            )),
        },
        (None, Some(other)) => {
            let name = as_text(&Name::from_folded(other)?);
            if let Some(mapping) = session
                .user_configuration(&name)?
                .and_then(|object| object.as_configuration())
            {
                return Ok(mapping.clone());
            }
            let built_in = configuration_named(&name)?;
            Ok(TokenKind::all()
                .filter_map(|kind| Some((kind.number(), vec![built_in.dictionary(kind)?.oid()])))
                .collect())
        }
    }
}

fn as_text(name: &Name) -> String {
    Vec::from_iter(
        name.schema
            .iter()
            .chain([&name.name])
            .map(|part| quote(part)),
    )
    .join(".")
}

pub(super) fn change_mapping(
    mapping: &mut TokenMapping,
    tokens: &[Ident],
    change: &MappingChange,
    notices: &mut Vec<Notice>,
) -> Result<()> {
    let dictionary = |name: &ObjectName| dictionary_named(&as_text(&Name::new(name)?));
    let mut kinds = match tokens {
        [] => TokenKind::all().collect(),
        _ => tokens.iter().map(token_kind).collect::<Result<Vec<_>>>()?,
    };
    kinds.sort_by_key(|kind| kind.number());
    kinds.dedup();
    for kind in kinds {
        let what = format!("mapping for token type \"{}\"", kind.alias());
        match change {
            MappingChange::Add(_) if mapping.contains_key(&kind.number()) => {
                return Err(SqlError::new(
                    SqlState::UNIQUE_VIOLATION,
                    format!("{what} already exists"),
                ));
            }
            MappingChange::Add(names) | MappingChange::Set(names) => {
                mapping.insert(
                    kind.number(),
                    names.iter().map(dictionary).collect::<Result<_>>()?,
                );
            }
            MappingChange::Replace { old, new } => {
                let (old, new) = (dictionary(old)?, dictionary(new)?);
                let listed = mapping.get_mut(&kind.number()).into_iter().flatten();
                listed.filter(|oid| **oid == old).for_each(|oid| *oid = new);
            }
            MappingChange::Drop { if_exists } => match mapping.remove(&kind.number()) {
                Some(_) => {}
                None if *if_exists => {
                    notices.push(Notice::plain(format!("{what} does not exist, skipping")))
                }
                None => {
                    return Err(SqlError::new(
                        SqlState::UNDEFINED_OBJECT,
                        format!("{what} does not exist"),
                    ));
                }
            },
        }
    }
    Ok(())
}

fn token_kind(name: &Ident) -> Result<TokenKind> {
    let name = fold(name);
    TokenKind::all()
        .find(|kind| kind.alias() == name)
        .ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("token type \"{name}\" does not exist"),
            )
        })
}
