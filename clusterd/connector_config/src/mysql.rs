//! Sources that follow MySQL.

use super::{Options, UpstreamContext, key_of};
use catalog::Item;
use catalog::source::{MySqlTable, TableOrigin};
use mysql::{Column, Server, Source, Table};
use repr::GlobalId;
use repr::error::Result;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const PORT: u16 = 3306;

pub(super) fn server(options: Options<'_>) -> Result<Server> {
    Ok(Server {
        host: options.required("host")?,
        port: options.port(PORT)?,
        user: options.required("user")?,
        password: options.text("password")?,
        tls: options.tls(options.ssl_mode()?)?,
        guard: options.guard(),
    })
}

pub fn source(outside: UpstreamContext<'_>, id: GlobalId, connection: GlobalId) -> Result<Source> {
    let tables = super::tables(outside.state.catalog(), id);
    let tables =
        tables.filter_map(|(item, upstream)| Some((item.id, table(item, &upstream.origin)?)));
    // A server ends the stream of a replica when another one comes with its id. People give theirs
    // low ones.
    let hash = xxh3_64_with_seed(&outside.state.environment().to_le_bytes(), id.0);
    Ok(Source {
        server: server(Options::by_id(outside, connection)?)?,
        server_id: hash as u32 | 1 << 31,
        tables: tables.collect(),
        copy_bytes_max: super::copy_bytes_max(outside.state.catalog()),
        transaction_bytes_max: usize::MAX,
    })
}

fn table(item: &Item, origin: &TableOrigin) -> Option<Table> {
    let TableOrigin::MySql(upstream) = origin else {
        return None;
    };
    let columns = item.columns()?.iter().zip(&upstream.columns);
    let columns = columns.map(|(column, (name, upstream_type))| Column {
        name: name.clone(),
        ty: column.ty.clone(),
        upstream_type: upstream_type.clone(),
    });
    Some(Table {
        schema: upstream.schema.clone(),
        name: upstream.name.clone(),
        columns: columns.collect(),
        key: key_of(item),
    })
}

/// The catalog's record of an upstream table.
pub fn stored(table: &Table) -> TableOrigin {
    let columns = table.columns.iter();
    TableOrigin::MySql(MySqlTable {
        schema: table.schema.clone(),
        name: table.name.clone(),
        columns: columns
            .map(|column| (column.name.clone(), column.upstream_type.clone()))
            .collect(),
    })
}
