//! Databases and schemas.

use crate::privileges::change_owner;
use crate::temporary::temporary_mut;
use crate::{AssignedIds, CatalogOpError, check_name_is_free, invalid};
use catalog::{Catalog, Database, Schema, Subject};
use repr::{DatabaseId, SchemaId};
use std::sync::Arc;

pub fn create_database(
    catalog: &mut Catalog,
    database: &Database,
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    ids.take(database.id.0)?;
    check_name_is_free(
        catalog.database_by_name(&database.name).is_some(),
        &database.name,
    )?;
    catalog
        .databases
        .insert(database.id, Arc::new(database.clone()));
    Ok(())
}

pub fn create_schema(
    catalog: &mut Catalog,
    schema: &Schema,
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    ids.take(schema.id.0)?;
    check_name_is_free(
        catalog
            .schema_by_name(schema.database, &schema.name)
            .is_some(),
        &schema.name,
    )?;
    if !catalog.databases.contains_key(&schema.database) || !catalog.can_own(schema.owner) {
        return Err(CatalogOpError::CatalogMoved);
    }
    catalog.schemas.insert(schema.id, Arc::new(schema.clone()));
    Ok(())
}

pub fn update_schema(catalog: &mut Catalog, schema: &Schema) -> Result<(), CatalogOpError> {
    let schemas = &catalog.schemas;
    let old = schemas
        .get(&schema.id)
        .ok_or(CatalogOpError::CatalogMoved)?;
    if old.database != schema.database || !catalog.can_own(schema.owner) {
        return Err(CatalogOpError::CatalogMoved);
    }
    if old.name != schema.name {
        let taken = catalog.schema_by_name(schema.database, &schema.name);
        check_name_is_free(taken.is_some(), &schema.name)?;
    }
    let old_owner = old.owner;
    let schemas = &mut catalog.schemas;
    schemas.insert(schema.id, Arc::new(schema.clone()));
    change_owner(catalog, Subject::Schema(schema.id), old_owner, schema.owner);
    Ok(())
}

pub fn update_database(catalog: &mut Catalog, database: &Database) -> Result<(), CatalogOpError> {
    let databases = &catalog.databases;
    let old = databases
        .get(&database.id)
        .ok_or(CatalogOpError::CatalogMoved)?;
    if old.name != database.name {
        let taken = catalog.database_by_name(&database.name);
        check_name_is_free(taken.is_some(), &database.name)?;
    }
    let databases = &mut catalog.databases;
    databases.insert(database.id, Arc::new(database.clone()));
    Ok(())
}

pub fn drop_schema(catalog: &mut Catalog, id: SchemaId) -> Result<(), CatalogOpError> {
    let has_types = catalog.types.iter().any(|ty| ty.schema == id);
    let has_secrets = catalog.externals.iter().any(|s| s.schema == id);
    if has_types
        || has_secrets
        || catalog.text_objects.iter().any(|of| of.schema == id)
        || catalog.functions.iter().any(|f| f.schema == id)
        || catalog.items.values().any(|item| item.schema == id)
    {
        return Err(invalid(format!("{id} is not empty")));
    }
    let schemas = &mut catalog.schemas;
    let gone = schemas.remove(&id).ok_or(CatalogOpError::CatalogMoved)?;
    if gone.is_temporary() {
        temporary_mut(catalog).forget_schema(id);
    }
    Ok(())
}

pub fn drop_database(catalog: &mut Catalog, id: DatabaseId) -> Result<(), CatalogOpError> {
    if catalog.schemas.values().any(|schema| schema.database == id) {
        return Err(invalid(format!("{id} is not empty")));
    }
    Arc::make_mut(&mut catalog.settings).forget_database(id);
    Arc::make_mut(&mut catalog.logins).forget_database(id);
    let gone = catalog.databases.remove(&id);
    gone.map(drop).ok_or(CatalogOpError::CatalogMoved)
}
