//! How clients log in: pg_hba_file_rules, mz_access_tokens.

use super::BuiltinCtx;
use super::table::{Table, array};
use catalog::logins::ClientOrigin;
use catalog::logins::{DEFAULT_ROLE_CLAIM, JwtKeys, JwtOptions, SubjectLimits};
use repr::{Datum, PgTimestamp, RowArena};

/// The authentication rules, as the lines of `pg_hba.conf` that mean the same. A rule for the Unix
/// socket and the network has the type `all`.
pub(super) fn pg_hba_file_rules(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let catalog = ctx.catalog;
    for (number, rule) in &catalog.logins.rules {
        let arena = RowArena::new();
        let text = |text: String| Datum::String(arena.push_string(text));
        let one = |name: Option<String>| {
            let name = text(name.unwrap_or_else(|| "all".to_owned()));
            array(std::iter::once(name), &arena)
        };
        let kind = match (rule.from, rule.encrypted) {
            (Some(ClientOrigin::Local), _) => "local",
            (_, Some(true)) => "hostssl",
            (_, Some(false)) => "hostnossl",
            (Some(ClientOrigin::Network(_)), None) => "host",
            (None, None) => "all",
        };
        let (address, mask) = match rule.from {
            Some(ClientOrigin::Network(network)) => (
                text(network.first().to_string()),
                text(network.mask().to_string()),
            ),
            Some(ClientOrigin::Local) => (Datum::Null, Datum::Null),
            None => (Datum::String("all"), Datum::Null),
        };
        let database = rule.database.and_then(|id| catalog.databases.get(&id));
        let role = rule.role.and_then(|id| catalog.role(id));
        table.add(&[
            ("line_number", Datum::Int32(number.cast_signed())),
            ("type", Datum::String(kind)),
            ("database", one(database.map(|d| d.name.clone()))),
            ("user_name", one(role.map(|role| format!("+{}", role.name)))),
            ("address", address),
            ("netmask", mask),
            ("auth_method", Datum::String(rule.method.name())),
            (
                "options",
                rule.jwt().map_or(Datum::Null, |of| {
                    array(jwt_options(ctx, of).into_iter().map(text), &arena)
                }),
            ),
        ]);
    }
}

fn jwt_options(
    ctx: &BuiltinCtx<'_>,
    JwtOptions {
        issuer,
        audience,
        keys,
        required_claims,
        role_claim,
        allows_nologin,
        function_schemas,
        limits,
    }: &JwtOptions,
) -> Vec<String> {
    let keys = match keys {
        JwtKeys::Discovered => None,
        JwtKeys::Jwks(url) => Some(format!("jwks={url}")),
        JwtKeys::Secret(id) => ctx
            .catalog
            .externals
            .get(*id)
            .map(|secret| format!("key={}", secret.name)),
    };
    let mut options = vec![format!("issuer={issuer}")];
    options.extend(
        audience
            .iter()
            .map(|audience| format!("audience={audience}")),
    );
    options.extend(keys);
    for (claim, values) in required_claims {
        options.push(format!("require_claim={claim}:{}", values.join(",")));
    }
    if role_claim.as_deref() != Some(DEFAULT_ROLE_CLAIM) {
        options.push(format!(
            "role_claim={}",
            role_claim.as_deref().unwrap_or_default()
        ));
    }
    options.extend(allows_nologin.then(|| "allow_nologin=1".to_owned()));
    options.extend(
        function_schemas
            .iter()
            .map(|names| format!("functions_in={}", names.join(","))),
    );
    let named = |of: SubjectLimits| {
        [
            ("requests", of.requests),
            ("sessions", of.sessions),
            ("subscriptions", of.subscriptions),
            ("cpu_percent", of.cpu_percent),
        ]
    };
    let own = named(*limits)
        .into_iter()
        .filter(|limit| !named(SubjectLimits::DEFAULT).contains(limit));
    options.extend(own.map(|(name, max)| format!("max_{name}={max}")));
    options
}

/// The tokens of the roles whose privileges the reader has.
pub(super) fn access_tokens(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let tokens = ctx.catalog.logins.tokens.values();
    for token in tokens.filter(|token| ctx.reader.is_none_or(|reader| reader.have(token.role))) {
        let role = ctx.catalog.role(token.role);
        let expires = token.expires_us.and_then(|us| i64::try_from(us).ok());
        let expires = expires.and_then(|us| PgTimestamp::from_unix_micros(us).ok());
        table.add(&[
            ("role", Datum::String(role.map_or("", |role| &role.name))),
            ("name", Datum::String(&token.name)),
            (
                "expires_at",
                expires.map_or(Datum::Null, Datum::TimestampTz),
            ),
        ]);
    }
}
