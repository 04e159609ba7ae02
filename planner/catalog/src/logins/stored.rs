//! The stored form of authentication methods. A JWT rule without options of feature level 4 keeps the
//! bytes of level 3.

use super::{JwtKeys, JwtOptions, SubjectLimits};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Append only.
#[derive(Serialize, Deserialize)]
pub(super) enum Method {
    Trust,
    Password,
    Certificate,
    Peer,
    Reject,
    Jwt {
        issuer: String,
        audience: String,
        keys: JwtKeys,
    },
    JwtWithOptions {
        issuer: String,
        audience: Option<String>,
        keys: JwtKeys,
        options: Vec<JwtOption>,
    },
}

/// Append only. An option that is missing has its default.
#[derive(Serialize, Deserialize)]
pub(super) enum JwtOption {
    RequiredClaims(BTreeMap<String, Vec<String>>),
    RoleClaim(Option<String>),
    AllowsNologin(bool),
    FunctionSchemas(Option<Vec<String>>),
    Limits(SubjectLimits),
}

impl From<super::Method> for Method {
    fn from(method: super::Method) -> Method {
        match method {
            super::Method::Trust => Method::Trust,
            super::Method::Password => Method::Password,
            super::Method::Certificate => Method::Certificate,
            super::Method::Peer => Method::Peer,
            super::Method::Reject => Method::Reject,
            super::Method::Jwt(options) => of_jwt(Arc::unwrap_or_clone(options)),
        }
    }
}

fn of_jwt(options: JwtOptions) -> Method {
    let is_of_level_3 = options.is_of_level_3();
    let JwtOptions {
        issuer,
        audience,
        keys,
        required_claims,
        role_claim,
        allows_nologin,
        function_schemas,
        limits,
    } = options;
    match audience {
        Some(audience) if is_of_level_3 => Method::Jwt {
            issuer,
            audience,
            keys,
        },
        audience => Method::JwtWithOptions {
            issuer,
            audience,
            keys,
            options: vec![
                JwtOption::RequiredClaims(required_claims),
                JwtOption::RoleClaim(role_claim),
                JwtOption::AllowsNologin(allows_nologin),
                JwtOption::FunctionSchemas(function_schemas),
                JwtOption::Limits(limits),
            ],
        },
    }
}

impl From<Method> for super::Method {
    fn from(method: Method) -> super::Method {
        match method {
            Method::Trust => super::Method::Trust,
            Method::Password => super::Method::Password,
            Method::Certificate => super::Method::Certificate,
            Method::Peer => super::Method::Peer,
            Method::Reject => super::Method::Reject,
            Method::Jwt {
                issuer,
                audience,
                keys,
            } => super::Method::Jwt(JwtOptions::new(issuer, Some(audience), keys).into()),
            Method::JwtWithOptions {
                issuer,
                audience,
                keys,
                options,
            } => {
                let mut all = JwtOptions::new(issuer, audience, keys);
                for option in options {
                    match option {
                        JwtOption::RequiredClaims(claims) => all.required_claims = claims,
                        JwtOption::RoleClaim(claim) => all.role_claim = claim,
                        JwtOption::AllowsNologin(allows) => all.allows_nologin = allows,
                        JwtOption::FunctionSchemas(schemas) => all.function_schemas = schemas,
                        JwtOption::Limits(limits) => all.limits = limits,
                    }
                }
                super::Method::Jwt(all.into())
            }
        }
    }
}
