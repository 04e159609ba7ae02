//! The routine that a plan calls, with the types of that call.

use super::ValueType;
use crate::hir::HirScalar;
use crate::types::collation::Collation;
use catalog::Catalog;
use catalog::functions::{TypeRef, UserFunction};
use repr::{Datum, GlobalId, SqlError, SqlType, codec};
use serde::{Deserialize, Serialize};

/// Signatures are only in the plans of one process.
const VERSION: u8 = 0;

/// A body is compiled once for each signature.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Signature {
    pub function: GlobalId,
    /// One for each of [`UserFunction::called_with`].
    pub(super) arguments: Vec<ValueType>,
    /// The type that `anyelement` resolves to.
    pub(super) element: SqlType,
    /// The collation of the arguments, which variables have, too.
    pub(crate) collation: Collation,
    /// The type of the value, or of each one in a set.
    pub result: ValueType,
    /// For CALL: the position of each output's argument as it is written, if there is one.
    pub outputs: Vec<Option<usize>>,
}

/// A special variable of a trigger function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TriggerValue {
    New,
    Old,
    Name,
    When,
    Level,
    Operation,
    TableId,
    TableName,
    TableSchema,
    ArgumentCount,
    Arguments,
}

impl Signature {
    /// `columns`: the column definition list of a function that returns any record. Without one, the
    /// type of such a record is unknown, and the call returns its text.
    pub(crate) fn new(
        catalog: &Catalog,
        function: &UserFunction,
        arguments: Vec<ValueType>,
        element: SqlType,
        columns: Option<&[(String, SqlType)]>,
    ) -> Signature {
        let resolved = |ty| ValueType::of_signature(catalog, ty, &element);
        let outputs = function.outputs().zip(1..).map(|(output, number)| {
            let name = match output.name.as_str() {
                "" => format!("column{number}"),
                name => name.to_owned(),
            };
            (name, resolved(&output.ty))
        });
        let result = match (&function.returns, columns) {
            (TypeRef::Record, _) if function.outputs().next().is_some() => {
                ValueType::record(outputs)
            }
            (TypeRef::Record, Some(columns)) => ValueType::record(
                columns
                    .iter()
                    .map(|(name, ty)| (name.clone(), ty.clone().into())),
            ),
            (TypeRef::Record, None) => SqlType::Text.into(),
            (other, _) => resolved(other),
        };
        Signature {
            function: function.id,
            collation: Collation::Default,
            arguments,
            result,
            element,
            outputs: vec![],
        }
    }

    /// For a trigger function on a relation. It returns a row of that.
    pub fn of_trigger(catalog: &Catalog, function: GlobalId, relation: GlobalId) -> Signature {
        Signature {
            function,
            collation: Collation::Default,
            arguments: vec![],
            element: SqlType::Text,
            result: ValueType::of_rows(catalog, relation),
            outputs: vec![],
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        codec::encode(VERSION, self)
    }

    /// The first argument of `call_routine` and `read_routine`.
    pub(crate) fn literal(&self) -> HirScalar {
        HirScalar::literal(Datum::Bytes(&self.encode()), SqlType::Bytea)
    }

    pub fn decode(literal: Datum<'_>) -> Result<Signature, SqlError> {
        let decoded = match literal {
            Datum::Bytes(bytes) => codec::decode(VERSION..=VERSION, usize::MAX, bytes).ok(),
            _ => None,
        };
        decoded.ok_or_else(|| SqlError::internal("a call of a routine has no signature"))
    }
}

impl TriggerValue {
    pub(super) const NAMED: [(&str, TriggerValue); 12] = [
        ("new", TriggerValue::New),
        ("old", TriggerValue::Old),
        ("tg_name", TriggerValue::Name),
        ("tg_when", TriggerValue::When),
        ("tg_level", TriggerValue::Level),
        ("tg_op", TriggerValue::Operation),
        ("tg_relid", TriggerValue::TableId),
        ("tg_relname", TriggerValue::TableName),
        ("tg_table_name", TriggerValue::TableName),
        ("tg_table_schema", TriggerValue::TableSchema),
        ("tg_nargs", TriggerValue::ArgumentCount),
        ("tg_argv", TriggerValue::Arguments),
    ];

    /// `row` is the type of the relation's rows.
    pub fn ty(self, row: &ValueType) -> ValueType {
        ValueType::from(match self {
            TriggerValue::New | TriggerValue::Old => return row.clone(),
            TriggerValue::Name | TriggerValue::TableName | TriggerValue::TableSchema => {
                SqlType::Name
            }
            TriggerValue::When | TriggerValue::Level | TriggerValue::Operation => SqlType::Text,
            TriggerValue::TableId => SqlType::Oid,
            TriggerValue::ArgumentCount => SqlType::Int32,
            TriggerValue::Arguments => SqlType::Text.array_of(),
        })
    }
}
