//! The enum types that stand for those of PostgreSQL.

use super::Draft;
use crate::ingest::migration::Obstacles;
use catalog::Subject;
use catalog::source::tracking::FollowedEnum;
use catalog::types::{TypeKind, UserType};
use connect::postgres::{Found, FoundEnum};
use planner::statement::{follow_labels, source_of_type};
use repr::error::Result;
use repr::{EnumType, GlobalId, SchemaId, SqlError, SqlState, SqlType};
use state::command::CatalogOp;
use std::sync::Arc;

/// Leaves room for a number within the length of a name.
const STEM_BYTES_MAX: usize = 56;

impl Draft<'_> {
    /// The type with the labels of an upstream one. A new type goes into `schema`.
    pub fn enum_type(
        &mut self,
        upstream: &FoundEnum,
        found: &Found,
        schema: SchemaId,
        obstacles: &Obstacles,
    ) -> Result<SqlType> {
        let is_in_use = |oid| {
            let mut columns = found.tables.iter().flat_map(|table| &table.columns);
            columns.any(|column| column.enumeration.as_ref().is_some_and(|ty| ty.oid == oid))
        };
        // To remove a label, migrations create another type and give it the old one's name.
        let is_replaced = |of: &&FollowedEnum| {
            (&of.schema, &of.name) == (&upstream.schema, &upstream.name) && !is_in_use(of.oid)
        };
        let enums = &self.settings.enums;
        let known = enums
            .iter()
            .find(|of| of.oid == upstream.oid)
            .or_else(|| enums.iter().find(is_replaced));
        if let Some(known) = known.cloned()
            && let Some(ty) = self.after.types.get(known.ty).cloned()
        {
            if let Some(error) = obstacles.after(ty.id, 1) {
                return Err(error.clone());
            }
            if let Some(ty) = self.follow_enum(&ty, &known.labels, upstream) {
                return Ok(ty);
            }
        }
        let schema = self.schema_for(&upstream.schema, schema)?;
        let ty = self
            .equal_enum(upstream, schema)
            .map_or_else(|| self.empty_enum(upstream, schema), Ok)?;
        self.follow_enum(&ty, &[], upstream).ok_or_else(|| {
            let message = format!("enum type \"{}\" has too many labels", upstream.name);
            SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("List its columns in TEXT COLUMNS.")
        })
    }

    /// An unused type of the role with the same name and labels, such as one that a dropped source has left.
    fn equal_enum(&self, upstream: &FoundEnum, schema: SchemaId) -> Option<UserType> {
        let ty = self.before.types.by_name(schema, &upstream.name)?;
        let labels = ty.as_enum()?.labels.iter().map(|label| label.name());
        let mut columns = self
            .before
            .items
            .values()
            .flat_map(|item| item.columns().unwrap_or_default());
        let is_free = columns
            .all(|column| column.ty.enums().iter().all(|of| of.oid != ty.id.oid()))
            && source_of_type(self.before, ty.id).is_none()
            && self.settings.enums.iter().all(|of| of.ty != ty.id);
        let is_own = self.rights.check_owner(Subject::Type(ty.id)).is_ok();
        (is_free && is_own && labels.eq(upstream.labels.iter().map(|(_, name)| name)))
            .then(|| UserType::clone(ty))
    }

    fn empty_enum(&mut self, upstream: &FoundEnum, schema: SchemaId) -> Result<UserType> {
        self.check_creates_in(schema)?;
        let is_taken = |name: &String| {
            self.after.types.by_name(schema, name).is_some()
                || self.after.item_by_name(schema, name).is_some()
        };
        let stem = &upstream.name[..upstream.name.floor_char_boundary(STEM_BYTES_MAX)];
        let numbered = (1..u32::MAX).map(|number| format!("{stem}_{number}"));
        let name = [upstream.name.clone()]
            .into_iter()
            .chain(numbered)
            .find(|name| !is_taken(name));
        let name = name.expect("there are fewer objects than numbers");
        let (id, array) = (
            GlobalId(self.after.next_id),
            GlobalId(self.after.next_id + 1),
        );
        self.after.next_id += 2;
        let ty = EnumType {
            oid: id.oid(),
            array_oid: array.oid(),
            name: name.clone(),
            labels: vec![],
        };
        Ok(UserType {
            collations: vec![],
            id,
            array,
            schema,
            name,
            owner: self.rights.role_id(),
            kind: TypeKind::Enum(Arc::new(ty)),
        })
    }

    /// `None` if the type cannot get the upstream's labels.
    fn follow_enum(
        &mut self,
        ty: &UserType,
        known: &[u32],
        upstream: &FoundEnum,
    ) -> Option<SqlType> {
        let old = ty.as_enum()?;
        let followed = follow_labels(old, known, &upstream.labels, &mut self.after.next_id)?;
        let with = |labels| UserType {
            kind: TypeKind::Enum(Arc::new(labels)),
            ..ty.clone()
        };
        let has_more = followed.extended.labels.len() > old.labels.len();
        if old
            .labels
            .iter()
            .zip(&followed.renamed.labels)
            .any(|(old, new)| old.name() != new.name())
        {
            self.steps.relabeled.push(with(followed.renamed));
        }
        let new = Arc::new(with(followed.extended));
        if self.after.types.get(ty.id).is_none() {
            self.steps.ops.push(CatalogOp::CreateType(Arc::clone(&new)));
        } else if has_more {
            self.steps.ops.push(CatalogOp::ChangeType(Arc::clone(&new)));
        }
        Arc::make_mut(&mut self.after.types).put(Arc::clone(&new));
        let enums = &mut self.settings.enums;
        enums.retain(|of| of.ty != ty.id && of.oid != upstream.oid);
        enums.push(FollowedEnum {
            ty: ty.id,
            oid: upstream.oid,
            schema: upstream.schema.clone(),
            name: upstream.name.clone(),
            labels: followed.oids,
        });
        enums.sort_by_key(|of| of.ty);
        Some(new.stored())
    }
}
