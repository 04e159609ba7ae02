//! The catalog as Materialize's Terraform provider reads it.
//!
//! The provider compares all ids with text, and looks for role ids in lists of privileges.
//! `mz_catalog` has numbers and role names there, and other clients rely on that. So in the
//! provider's queries an unqualified `mz_NAME` means `mz_internal.mz_terraform_NAME`, if that exists.

use super::{BuiltinRelation, lookup};
use crate::session::{MZ_INTERNAL, SessionView};
use repr::SqlError;
use syntax::error::unsupported_feature;
use syntax::name::Name;

/// How the names of these relations begin.
pub const PREFIX: &str = "mz_terraform_";

pub(super) const DEFINITIONS: &str = "
12400 r mz_terraform_roles since 2
    id text, name text, inherit bool
12401 r mz_terraform_role_members since 2
    role_id text, member text, grantor text
12402 r mz_terraform_clusters since 2
    id text, name text, owner_id text?, privileges _text?, managed bool, size text?, replication_factor int8, disk bool,
    availability_zones _text
12403 r mz_terraform_databases since 2
    id text, name text, owner_id text, privileges _text
12404 r mz_terraform_schemas since 2
    id text, name text, owner_id text, privileges _text, database_id text
12405 r mz_terraform_secrets since 2
    id text, name text, owner_id text, privileges _text, schema_id text
12406 r mz_terraform_tables since 2
    id text, name text, owner_id text, privileges _text, schema_id text
12407 r mz_terraform_views since 2
    id text, name text, owner_id text, privileges _text, schema_id text, create_sql text
12408 r mz_terraform_materialized_views since 2
    id text, name text, owner_id text, privileges _text, schema_id text, create_sql text, cluster_id text
12409 r mz_terraform_default_privileges since 2
    role_id text, database_id text?, schema_id text?, object_type text, grantee text, privileges text
12410 r mz_terraform_system_privileges since 2
    privileges text
";

/// Relations that the provider reads for the resources that it cannot manage here.
const UNSUPPORTED: [&str; 9] = [
    "mz_cluster_replicas",
    // The provider drops a table with its rows if a type or a default is not spelled as in
    // Materialize.
    "mz_columns",
    "mz_connections",
    "mz_egress_ips",
    "mz_indexes",
    "mz_network_policies",
    "mz_sinks",
    "mz_sources",
    "mz_types",
];

pub(crate) fn is_provider(session: &SessionView<'_>) -> bool {
    let application = session.settings.get("application_name");
    application.is_some_and(|name| name.starts_with("terraform-provider-materialize"))
}

/// The relation that a query of the provider reads in place of the named one.
///
/// # Errors
/// 0A000 if the query is about an unsupported resource.
pub(crate) fn substitute(
    session: &SessionView<'_>,
    name: &Name,
) -> Result<Option<&'static BuiltinRelation>, SqlError> {
    let Some(objects) = name
        .name
        .strip_prefix("mz_")
        .filter(|_| is_provider(session))
    else {
        return Ok(None);
    };
    let schema = name.schema.as_deref();
    if matches!(schema, None | Some(MZ_INTERNAL)) && UNSUPPORTED.contains(&name.name.as_str()) {
        let objects = if objects == "columns" {
            "tables"
        } else {
            objects
        };
        let what = format!("managing {} with Terraform", objects.replace('_', " "));
        return Err(unsupported_feature(what).at(name.position).with_hint(
            "Use SQL for them. The provider can manage clusters, roles, databases, schemas, secrets, views, materialized views and grants.",
        ));
    }
    Ok(lookup(MZ_INTERNAL, &format!("{PREFIX}{objects}")).filter(|_| schema.is_none()))
}
