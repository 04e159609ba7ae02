//! The types of variables, arguments and results.

use crate::names::{Relation, item_desc};
use crate::session::SessionView;
use crate::signature::current_type;
use crate::types::DeclaredType;
use crate::types::coerce::Typed;
use crate::types::collation::{Collation, Collations, has_collation};
use crate::types::fields::FieldNames;
use catalog::collation::DeclaredCollation;
use catalog::functions::TypeRef;
use catalog::{Catalog, is_dropped};
use repr::{GlobalId, RelationDesc, SqlError, SqlState, SqlType};
use serde::{Deserialize, Serialize};
use syntax::ast::FunctionType;
use syntax::ast::plpgsql::VariableType;
use syntax::ast::sql::{ArrayElemTypeDef, DataType, Ident, ObjectName};
use syntax::name::Name;
use syntax::parse::fold;

/// A type with the names, the collations and the domains that [`SqlType`] leaves out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueType {
    pub ty: SqlType,
    pub(crate) names: FieldNames,
    pub(crate) domain: Option<GlobalId>,
    pub(crate) collation: Collation,
    /// The domain of each field, for the rows of a relation. Empty if none has one.
    field_domains: Vec<Option<GlobalId>>,
}

impl From<SqlType> for ValueType {
    fn from(ty: SqlType) -> ValueType {
        ValueType::from(DeclaredType::from(ty))
    }
}

impl From<DeclaredType> for ValueType {
    fn from(DeclaredType { ty, domain }: DeclaredType) -> ValueType {
        ValueType {
            names: FieldNames::of_type(&ty),
            ty,
            domain,
            collation: Collation::Default,
            field_domains: vec![],
        }
    }
}

impl ValueType {
    /// The type of a record that has not been assigned yet.
    pub(crate) fn unassigned() -> ValueType {
        SqlType::Record(vec![]).into()
    }

    pub(crate) fn is_unassigned(&self) -> bool {
        matches!(&self.ty, SqlType::Record(fields) if fields.is_empty()) && !self.names.are_known()
    }

    pub(crate) fn of_value(collations: Collations<'_>, value: &Typed) -> ValueType {
        let plain = ValueType::from(value.ty.clone())
            .collated(&collations.resolve(&value.collation).as_column());
        match value.names.are_known() && !FieldNames::of_type(&value.ty).are_known() {
            true => plain.named(value.names.resolved(collations)),
            false => plain,
        }
    }

    pub fn record(fields: impl IntoIterator<Item = (String, ValueType)>) -> ValueType {
        let (names, types): (Vec<_>, Vec<ValueType>) = fields.into_iter().unzip();
        let has_domain = types.iter().any(|field| field.domain.is_some());
        let domains = types.iter().map(|field| field.domain);
        ValueType {
            ty: SqlType::Record(types.iter().map(|field| field.ty.clone()).collect()),
            domain: None,
            collation: Collation::Default,
            field_domains: domains.filter(|_| has_domain).collect(),
            names: FieldNames::new(
                names
                    .into_iter()
                    .zip(types.iter().map(|of| of.names.clone())),
            )
            .collated(types.into_iter().map(|of| of.collation)),
        }
    }

    /// The type of a query's rows.
    pub fn of_columns(desc: &RelationDesc) -> ValueType {
        ValueType::record(desc.columns().enumerate().map(|(at, (name, column))| {
            let collation = desc
                .collations
                .get(at)
                .cloned()
                .flatten()
                .map_or_default(Collation::Implicit);
            (
                name.to_owned(),
                ValueType::from(column.ty.clone()).collated(&collation),
            )
        }))
    }

    /// The type of a relation's rows, without the columns that are dropped or hidden.
    pub fn of_rows(catalog: &Catalog, relation: GlobalId) -> ValueType {
        let desc = catalog.item(relation).and_then(|item| item_desc(item));
        ValueType::of_relation(catalog, relation, &desc.unwrap_or_default())
    }

    fn of_relation(catalog: &Catalog, relation: GlobalId, desc: &RelationDesc) -> ValueType {
        let columns = desc.columns().enumerate();
        let visible = columns.filter(|(_, (name, _))| !is_dropped(name));
        ValueType::record(visible.map(|(at, (name, column))| {
            let (ty, domain) = (column.ty.clone(), catalog.rules.domain_of(relation, at));
            let declared = DeclaredCollation::of_column(catalog.rules.of(relation), at);
            (
                name.to_owned(),
                ValueType::from(DeclaredType { ty, domain })
                    .collated(&Collation::declared(declared.as_ref())),
            )
        }))
    }

    /// A type of a signature, in a call where `anyelement` is `element`.
    pub(crate) fn of_signature(catalog: &Catalog, ty: &TypeRef, element: &SqlType) -> ValueType {
        match (ty.instance(element), ty) {
            (Some(instance), _) => instance.into(),
            (None, TypeRef::Row(relation)) => ValueType::of_rows(catalog, *relation),
            (None, other) => ValueType::of_declared(catalog, current_type(catalog, other)),
        }
    }

    fn of_declared(catalog: &Catalog, ty: DeclaredType) -> ValueType {
        let collation = Collation::declared(catalog.collation_of_domain(ty.domain));
        ValueType::from(ty).collated(&collation)
    }

    /// Resolves the type in a declaration. Also returns the user's type or relation that it names.
    pub(super) fn declared(
        session: &SessionView<'_>,
        ty: &VariableType,
    ) -> Result<(ValueType, Option<GlobalId>), SqlError> {
        let of_column = |relation: &ObjectName, column: &Ident| {
            let (row, id) = ValueType::of_name(session, relation)?;
            Ok((row.column(&fold(column), relation)?, Some(id)))
        };
        match ty {
            VariableType::Named(written @ FunctionType::Named(named)) => {
                let reference = session.type_ref(written).ok();
                let ty = session
                    .declared_type(named)
                    .map(|ty| ValueType::of_declared(session.catalog, ty));
                let ty = ty.or_else(|error| match reference {
                    Some(TypeRef::Record) => Ok(ValueType::unassigned()),
                    Some(TypeRef::Cursor) => Ok(SqlType::Text.into()),
                    _ => ValueType::of_named_rows(session, named).ok_or(error),
                });
                Ok((ty?, reference.and_then(|of| of.object())))
            }
            VariableType::Named(FunctionType::OfColumn(relation, column)) => {
                of_column(relation, column)
            }
            VariableType::RowOf(relation) => {
                ValueType::of_name(session, relation).map(|(row, id)| (row, Some(id)))
            }
            VariableType::TypeOf(name) => {
                let mut relation = name.clone();
                let column = relation.0.pop().filter(|_| !relation.0.is_empty());
                let Some(column) = column.as_ref().and_then(|part| part.as_ident()) else {
                    let message = format!("variable \"{name}\" does not exist");
                    return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
                };
                of_column(&relation, column)
            }
        }
    }

    /// The rows of a relation, or an array of them, if the name of a type is that of the relation.
    pub(crate) fn of_named_rows(session: &SessionView<'_>, ty: &DataType) -> Option<ValueType> {
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => {
                let row = ValueType::of_named_rows(session, element)?;
                Some(ValueType::from(row.ty.array_of()).named(row.names))
            }
            DataType::Custom(name, _) => ValueType::of_name(session, name).ok().map(|(row, _)| row),
            _ => None,
        }
    }

    /// The rows of a relation, or a composite type, with the id of that.
    fn of_name(
        session: &SessionView<'_>,
        name: &ObjectName,
    ) -> Result<(ValueType, GlobalId), SqlError> {
        let name = Name::new(name)?;
        if let Ok(Some(ty)) = session.find_type(&name)
            && let composite @ SqlType::Composite(_) = ty.stored()
        {
            return Ok((composite.into(), ty.id));
        }
        let relation: Relation<'_> = session.resolve(&name)?;
        let (id, desc) = (relation.id(), relation.stored_desc()?);
        Ok((ValueType::of_relation(session.catalog, id, &desc), id))
    }

    fn column(&self, name: &str, relation: &ObjectName) -> Result<ValueType, SqlError> {
        self.field_named(name).map(|(_, ty)| ty).ok_or_else(|| {
            let message = format!("column \"{name}\" of relation \"{relation}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })
    }

    pub(crate) fn named(self, names: FieldNames) -> ValueType {
        ValueType { names, ..self }
    }

    /// Gives the type a collation, if it has text.
    pub(crate) fn collated(mut self, collation: &Collation) -> ValueType {
        if has_collation(&self.ty) {
            self.collation = collation.clone();
        }
        self
    }

    /// The type in a call whose arguments have this collation, which takes the place of the type's own.
    pub(crate) fn in_call(self, collation: &Collation) -> ValueType {
        let collation = collation.or(&self.collation);
        self.collated(&collation)
    }

    /// The types of the fields; none if this is no record.
    pub(crate) fn fields(&self) -> impl Iterator<Item = ValueType> {
        let types = self.ty.fields().unwrap_or_default().iter().enumerate();
        types.map(|(at, ty)| {
            let domain = self.field_domains.get(at).copied().flatten();
            let plain = ValueType::from(DeclaredType {
                ty: ty.clone(),
                domain,
            });
            match self.names.fields().get(at) {
                Some(field) if field.names.are_known() => plain.named(field.names.clone()),
                Some(field) => plain.collated(&field.collation),
                None => plain,
            }
        })
    }

    pub(crate) fn field_named(&self, name: &str) -> Option<(usize, ValueType)> {
        let at = (self.names.fields().iter()).position(|field| field.name == name)?;
        Some((at, self.fields().nth(at)?))
    }

    /// The columns of a relation whose rows have this type.
    pub fn columns(&self) -> RelationDesc {
        let names = self.names.fields().iter().map(|field| field.name.clone());
        RelationDesc::from_columns(names.zip(self.fields().map(|field| field.ty.nullable(true))))
    }

    pub(crate) fn has_field_domains(&self) -> bool {
        !self.field_domains.is_empty()
    }

    pub(crate) fn value(&self, expr: crate::hir::HirScalar) -> Typed {
        Typed::new(expr, self.ty.clone())
            .named(self.names.clone())
            .collated(self.collation.clone())
    }
}
