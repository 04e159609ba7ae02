//! The options of an authentication rule with METHOD JWT.

use crate::session::SessionView;
use crate::statement::connector::external::external_named;
use catalog::Catalog;
use catalog::logins::{JwtKeys, JwtOptions};
use repr::{Feature, GlobalId, SqlError, SqlState};
use syntax::ast::{ObjectKind, OptionValue, WithOption};
use syntax::name::Name;

const TEXT_BYTES_MAX: usize = 2048;

pub(super) fn jwt_options(
    session: &SessionView<'_>,
    options: &[WithOption],
) -> Result<JwtOptions, SqlError> {
    if !session.catalog.level.has(Feature::JwtLogins) {
        return Err(SqlError::unsupported(
            "METHOD JWT below feature level 3",
            "Finish the upgrade of all nodes first.",
        ));
    }
    let (mut issuer, mut audience, mut keys) = (None, None, None);
    for option in options {
        let is_repeated = match (option.name.as_str(), &option.value) {
            (name, Some(OptionValue::String(text)))
                if text.is_empty() || text.len() > TEXT_BYTES_MAX =>
            {
                return Err(invalid(format!(
                    "{} must have 1 to {TEXT_BYTES_MAX} bytes",
                    name.to_uppercase()
                )));
            }
            ("issuer", Some(OptionValue::String(text))) => issuer.replace(text.clone()).is_some(),
            ("audience", Some(OptionValue::String(text))) => {
                audience.replace(text.clone()).is_some()
            }
            ("jwks", Some(OptionValue::String(url))) => {
                keys.replace(JwtKeys::Jwks(url.clone())).is_some()
            }
            ("key", Some(OptionValue::Secret(name))) => keys
                .replace(JwtKeys::Secret(
                    external_named(session, ObjectKind::Secret, &Name::new(name)?)?.id,
                ))
                .is_some(),
            (name, _) => {
                return Err(invalid(format!(
                    "invalid option {} of METHOD JWT",
                    name.to_uppercase()
                )));
            }
        };
        if is_repeated {
            return Err(invalid("conflicting or redundant options"));
        }
    }
    let (issuer, audience) = issuer
        .zip(audience)
        .ok_or_else(|| invalid("METHOD JWT needs ISSUER and AUDIENCE"))?;
    let keys = keys.unwrap_or(JwtKeys::Discovered);
    if let (JwtKeys::Discovered, url) | (JwtKeys::Jwks(url), _) = (&keys, &issuer)
        && !url.starts_with("https://")
        && !url.starts_with("http://")
    {
        return Err(invalid(format!(
            "\"{url}\" is no URL from which keys can be fetched"
        )));
    }
    Ok(JwtOptions {
        issuer,
        audience,
        keys,
    })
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
