//! The options of an authentication rule with METHOD JWT.

use crate::session::SessionView;
use crate::statement::connector::external::external_named;
use catalog::Catalog;
use catalog::logins::{JwtKeys, JwtOptions};
use repr::{DatabaseId, Feature, GlobalId, SqlError, SqlState};
use std::collections::BTreeSet;
use syntax::ast::{ObjectKind, OptionValue, WithOption};
use syntax::name::Name;

const TEXT_BYTES_MAX: usize = 2048;
/// The most options of a rule, and the most values of one option.
const LIST_LENGTH_MAX: usize = 100;

/// `database` is that of the rule.
pub(super) fn jwt_options(
    session: &SessionView<'_>,
    options: &[WithOption],
    database: Option<DatabaseId>,
) -> Result<JwtOptions, SqlError> {
    if !session.catalog.level.has(Feature::JwtLogins) {
        return Err(SqlError::unsupported(
            "METHOD JWT below feature level 3",
            "Finish the upgrade of all nodes first.",
        ));
    }
    if options.len() > LIST_LENGTH_MAX {
        return Err(invalid(format!(
            "METHOD JWT can have at most {LIST_LENGTH_MAX} options"
        )));
    }
    let mut all = JwtOptions::new(String::new(), None, JwtKeys::Discovered);
    let mut seen = BTreeSet::new();
    for option in options {
        set_option(session, &mut all, option)?;
        let name = if option.name == "jwks" {
            "key"
        } else {
            &option.name
        };
        if !seen.insert(name) && name != "require claim" {
            return Err(redundant());
        }
    }
    if !seen.contains("issuer") || !seen.contains("audience") {
        return Err(invalid("METHOD JWT needs ISSUER and AUDIENCE"));
    }
    check_options(session, &all, database)?;
    Ok(all)
}

fn set_option(
    session: &SessionView<'_>,
    all: &mut JwtOptions,
    option: &WithOption,
) -> Result<(), SqlError> {
    let refused = || {
        invalid(format!(
            "invalid option {} of METHOD JWT",
            option.name.to_uppercase()
        ))
    };
    let text = |text: &str| match text.len() {
        1..=TEXT_BYTES_MAX => Ok(text.to_owned()),
        _ => Err(invalid(format!(
            "{} must have 1 to {TEXT_BYTES_MAX} bytes",
            option.name.to_uppercase()
        ))),
    };
    let texts = |list: &[OptionValue]| -> Result<Vec<String>, SqlError> {
        if list.len() > LIST_LENGTH_MAX {
            return Err(refused());
        }
        list.iter()
            .map(|value| text(value.as_str().ok_or_else(refused)?))
            .collect()
    };
    let number = |digits: &str| digits.parse().map_err(|_| refused());
    match (option.name.as_str(), &option.value) {
        ("issuer", Some(OptionValue::String(issuer))) => all.issuer = text(issuer)?,
        ("audience", Some(OptionValue::String(audience))) => all.audience = Some(text(audience)?),
        ("audience", Some(OptionValue::Word(word))) if word == "none" => all.audience = None,
        ("jwks", Some(OptionValue::String(url))) => all.keys = JwtKeys::Jwks(text(url)?),
        ("key", Some(OptionValue::Secret(name))) => {
            all.keys =
                JwtKeys::Secret(external_named(session, ObjectKind::Secret, &Name::new(name)?)?.id);
        }
        ("require claim", Some(OptionValue::List(list))) if list.len() > 1 => {
            let mut values = texts(list)?;
            if all
                .required_claims
                .insert(values.remove(0), values)
                .is_some()
            {
                return Err(redundant());
            }
        }
        ("role claim", Some(OptionValue::String(claim))) => all.role_claim = Some(text(claim)?),
        ("role claim", Some(OptionValue::Word(word))) if word == "none" => all.role_claim = None,
        ("allow nologin", _) => all.allows_nologin = option.as_bool().ok_or_else(refused)?,
        ("functions in", Some(OptionValue::List(list))) => {
            all.function_schemas = Some(texts(list)?)
        }
        ("max requests", Some(OptionValue::Number(n))) => all.limits.requests = number(n)?,
        ("max sessions", Some(OptionValue::Number(n))) => all.limits.sessions = number(n)?,
        ("max subscriptions", Some(OptionValue::Number(n))) => {
            all.limits.subscriptions = number(n)?
        }
        ("max cpu percent", Some(OptionValue::Number(n))) => all.limits.cpu_percent = number(n)?,
        (_, _) => return Err(refused()),
    }
    Ok(())
}

fn check_options(
    session: &SessionView<'_>,
    all: &JwtOptions,
    database: Option<DatabaseId>,
) -> Result<(), SqlError> {
    if !all.is_of_level_3() && !session.catalog.level.has(Feature::JwtRuleOptions) {
        return Err(SqlError::needs_upgrade("this option of METHOD JWT"));
    }
    if let (JwtKeys::Discovered, url) | (JwtKeys::Jwks(url), _) = (&all.keys, &all.issuer)
        && !url.starts_with("https://")
        && !url.starts_with("http://")
    {
        return Err(invalid(format!(
            "\"{url}\" is no URL from which keys can be fetched"
        )));
    }
    if all.audience.is_none() && all.required_claims.keys().all(|claim| claim == "iss") {
        return Err(invalid("AUDIENCE NONE needs REQUIRE CLAIM")
            .with_detail("The rule would accept the issuer's tokens for other applications.")
            .with_hint("Add REQUIRE CLAIM ('client_id', '..'), or another claim that names the application."));
    }
    for schema in all.function_schemas.iter().flatten() {
        let database = database.ok_or_else(|| {
            invalid("FUNCTIONS IN needs a rule for one database")
                .with_hint("Add IN DATABASE to the rule.")
        })?;
        if session.catalog.schema_by_name(database, schema).is_none() {
            let message = format!("schema \"{schema}\" does not exist");
            return Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message));
        }
    }
    Ok(())
}

fn redundant() -> SqlError {
    invalid("conflicting or redundant options")
}

/// CASCADE does not drop a rule, because its clients would then be matched by another one.
pub(crate) fn check_not_a_key(catalog: &Catalog, secret: GlobalId) -> Result<(), SqlError> {
    let mut rules = catalog.logins.rules.iter();
    let Some((number, _)) = rules.find(|(_, rule)| {
        rule.jwt()
            .is_some_and(|of| of.keys == JwtKeys::Secret(secret))
    }) else {
        return Ok(());
    };
    let name = catalog
        .externals
        .get(secret)
        .map_or("", |secret| &secret.name);
    let message =
        format!("cannot drop secret {name} because authentication rule {number} depends on it");
    Err(
        SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_hint("Drop the rule first."),
    )
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_hint(
        "Write METHOD JWT (ISSUER '..', AUDIENCE '..' [, JWKS 'url' | , KEY SECRET name]).",
    )
}
