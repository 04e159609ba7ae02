//! CREATE, ALTER and DROP of enum types, composite types and domains.

use sqlparser::ast::{ColumnOption, DataType, Expr, Ident, ObjectName};

#[derive(Clone, Debug, PartialEq)]
pub enum TypeStatement {
    CreateEnum {
        name: ObjectName,
        labels: Vec<String>,
    },
    CreateComposite {
        name: ObjectName,
        attributes: Vec<Attribute>,
    },
    CreateDomain {
        name: ObjectName,
        base: Box<DataType>,
        options: Vec<DomainOption>,
    },
    Alter {
        kind: TypeKeyword,
        name: ObjectName,
        change: TypeChange,
    },
    Drop {
        kind: TypeKeyword,
        if_exists: bool,
        names: Vec<ObjectName>,
        cascade: bool,
    },
}

/// The keyword before a type's name. Either one can name a domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TypeKeyword {
    Type,
    Domain,
}

impl TypeKeyword {
    /// As in messages, lower case.
    pub fn name(self) -> &'static str {
        match self {
            TypeKeyword::Type => "type",
            TypeKeyword::Domain => "domain",
        }
    }
}

/// A field of a composite type.
#[derive(Clone, Debug, PartialEq)]
pub struct Attribute {
    pub name: Ident,
    pub data_type: DataType,
    pub collation: Option<ObjectName>,
}

/// `[CONSTRAINT name] option`
#[derive(Clone, Debug, PartialEq)]
pub struct DomainOption {
    pub name: Option<Ident>,
    pub option: ColumnOption,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TypeChange {
    AddValue {
        label: String,
        if_not_exists: bool,
        place: LabelPlace,
    },
    RenameValue {
        from: String,
        to: String,
    },
    Rename(Ident),
    Owner(Ident),
    SetSchema(Ident),
    AddConstraint {
        constraint: Box<DomainOption>,
        /// False for NOT VALID.
        is_valid: bool,
    },
    DropConstraint {
        name: Ident,
        if_exists: bool,
    },
    RenameConstraint {
        from: Ident,
        to: Ident,
    },
    ValidateConstraint(Ident),
    /// `None`: DROP DEFAULT.
    SetDefault(Option<Box<Expr>>),
    /// SET or DROP NOT NULL.
    SetNotNull(bool),
    /// ADD, DROP and ALTER ATTRIBUTE.
    Attributes(Vec<AttributeChange>),
    RenameAttribute {
        from: Ident,
        to: Ident,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum AttributeChange {
    Add(Attribute),
    Drop { name: Ident, if_exists: bool },
    Retype(Attribute),
}

/// Where a new label stands in the order.
#[derive(Clone, Debug, PartialEq)]
pub enum LabelPlace {
    Last,
    Before(String),
    After(String),
}
