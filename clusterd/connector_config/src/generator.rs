//! Load generators with several tables.

use catalog::Catalog;
use catalog::source::{Generator, GeneratorKind, TableOrigin};
use generators::{Kind, Source};
use repr::GlobalId;
use std::time::Duration;

pub fn kind(generator: &Generator) -> Kind {
    match generator.kind {
        GeneratorKind::Auction => Kind::Auction,
        GeneratorKind::Tpch { scale_factor } => Kind::Tpch { scale_factor },
        GeneratorKind::Nexmark => Kind::Nexmark,
    }
}

pub(super) fn source(catalog: &Catalog, id: GlobalId, generator: &Generator) -> Source {
    let tables = super::tables(catalog, id).filter_map(|(item, table)| match &table.origin {
        TableOrigin::Generated(name) => Some((item.id, name.clone())),
        _ => None,
    });
    Source {
        kind: kind(generator),
        tick_interval: generator.tick_interval_us.map(Duration::from_micros),
        up_to: generator.up_to,
        tables: tables.collect(),
        copy_bytes_max: super::copy_bytes_max(catalog),
    }
}
