//! The stored form of the catalog. Its shape is fixed by the snapshots of released versions, and does
//! not constrain [`Catalog`].

use super::{FRAME_KEYS, Frame, Frames, SnapshotError};
use catalog::{Catalog, Cluster, ClusterDefinition, Database, Item, Role, Schema};
use repr::{ClusterId, DatabaseId, Feature, GlobalId, RoleId, SchemaId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The part of the catalog that is in a snapshot's header.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct CatalogHeader {
    version: u64,
    databases: BTreeMap<DatabaseId, Arc<Database>>,
    schemas: BTreeMap<SchemaId, Arc<Schema>>,
    roles: BTreeMap<RoleId, Arc<Role>>,
    clusters: BTreeMap<ClusterId, ClusterDefinition>,
    /// Always empty, as is `names`.
    items: BTreeMap<GlobalId, Arc<Item>>,
    names: BTreeMap<(SchemaId, String), GlobalId>,
    next_id: u64,
}

impl CatalogHeader {
    pub(super) fn of(catalog: &Catalog) -> CatalogHeader {
        let Catalog {
            version,
            next_id,
            databases,
            schemas,
            roles,
            clusters,
            // Derived from the items.
            names: _,
            // Each of the others has frames of its own.
            level: _,
            items: _,
            properties: _,
            rules: _,
            replans: _,
            replacements: _,
            comments: _,
            types: _,
            functions: _,
            text_objects: _,
            externals: _,
            access: _,
            grants: _,
            settings: _,
            logins: _,
            temporary: _,
        } = catalog;
        let clusters = clusters.iter().map(|(id, of)| (*id, of.definition()));
        CatalogHeader {
            version: *version,
            databases: databases.clone(),
            schemas: schemas.clone(),
            roles: roles.clone(),
            clusters: clusters.collect(),
            items: BTreeMap::new(),
            names: BTreeMap::new(),
            next_id: *next_id,
        }
    }

    pub(super) fn into_catalog(self) -> Catalog {
        let clusters = self.clusters.into_iter();
        let clusters = clusters.map(|(id, definition)| (id, Arc::new(Cluster::new(definition))));
        Catalog {
            version: self.version,
            next_id: self.next_id,
            databases: self.databases,
            schemas: self.schemas,
            roles: self.roles,
            clusters: clusters.collect(),
            ..Catalog::default()
        }
    }
}

/// Restores one field of the CLUSTERs from its frame.
pub(super) fn restore_clusters<T>(
    catalog: &mut Catalog,
    values: BTreeMap<ClusterId, T>,
    set: fn(&mut Cluster, T),
) -> Result<(), SnapshotError> {
    for (id, value) in values {
        let missing = SnapshotError::Damaged("a setting belongs to no cluster");
        set(catalog.cluster_mut(id).ok_or(missing)?, value);
    }
    Ok(())
}

impl Frames<'_> {
    /// Writes one field of the CLUSTERs in which it does not have its default, if there are any.
    pub(super) fn of_clusters<T>(
        &mut self,
        catalog: &Catalog,
        frame: fn(BTreeMap<ClusterId, T>) -> Frame,
        value: fn(&Cluster) -> Option<T>,
    ) -> Result<(), SnapshotError> {
        let clusters = catalog.clusters.values();
        let values: BTreeMap<_, _> = clusters
            .filter_map(|of| Some((of.id, value(of)?)))
            .collect();
        if values.is_empty() {
            Ok(())
        } else {
            self.put(&frame(values))
        }
    }

    /// Below [`Feature::ItemProperties`], this property is stored before the comments.
    pub(super) fn narrow_indexes(&mut self, catalog: &Catalog) -> Result<(), SnapshotError> {
        let narrow = catalog.properties.iter().filter(|(_, of)| of.is_narrow);
        let narrow: BTreeSet<_> = narrow.map(|(index, _)| index).collect();
        if narrow.is_empty() || catalog.level.has(Feature::ItemProperties) {
            Ok(())
        } else {
            self.put(&Frame::NarrowIndexes(narrow))
        }
    }

    pub(super) fn properties(&mut self, catalog: &Catalog) -> Result<(), SnapshotError> {
        let properties = &catalog.properties;
        if catalog.level.has(Feature::ItemProperties) {
            let mut all = properties.iter();
            return all.try_for_each(|(item, of)| self.put(&Frame::Properties(item, of.clone())));
        }
        let retentions: Vec<_> = properties.retentions().collect();
        for part in retentions.chunks(FRAME_KEYS) {
            self.put(&Frame::Retentions(part.to_vec()))?;
        }
        for (relation, security) in properties.secured() {
            self.put(&Frame::Security(relation, Arc::clone(security)))?;
        }
        Ok(())
    }
}
