//! The sort keys by which plans order text, also within arrays, records and `jsonb`.

use super::coerce::Typed;
use crate::hir::HirScalar;
use repr::{Datum, RowArena, SqlType};

/// An order other than by bytes. An array has that of its elements.
#[derive(PartialEq, Eq)]
pub enum TextOrder {
    Locale(String),
    /// The order of each field of a record. `None`: by the field's value.
    Fields(Vec<Option<TextOrder>>),
}

impl TextOrder {
    /// `None` if no field has an order.
    pub(super) fn of_fields(orders: Vec<Option<TextOrder>>) -> Option<TextOrder> {
        orders
            .iter()
            .any(Option::is_some)
            .then_some(TextOrder::Fields(orders))
    }

    /// A value that sorts as the given one does in this order.
    pub fn key(&self, value: Typed) -> Typed {
        let ty = key_type(Some(self), &value.ty);
        self.call("collation_key", value, ty)
    }

    /// The same with the value itself, for an operation that returns one of the values that it compares.
    pub fn pair(&self, value: Typed) -> Typed {
        let ty = SqlType::Record(vec![key_type(Some(self), &value.ty), value.ty.clone()]);
        self.call("collation_pair", value, ty)
    }

    /// The value in a [pair](TextOrder::pair).
    pub fn value_of(pair: HirScalar, ty: SqlType) -> Typed {
        let second = HirScalar::literal(Datum::Int32(1), SqlType::Int32);
        Typed::new(
            HirScalar::call("record_get", vec![pair, second], ty.clone()),
            ty,
        )
    }

    fn call(&self, func: &str, value: Typed, ty: SqlType) -> Typed {
        let arena = RowArena::new();
        let [locale, padding] = [locales(Some(self), &arena), paddings(&value.ty, &arena)]
            .map(|(datum, ty)| HirScalar::literal(datum, ty));
        Typed::new(
            HirScalar::call(func, vec![value.expr, locale, padding], ty.clone()),
            ty,
        )
        .at(value.position)
    }
}

fn key_type(order: Option<&TextOrder>, ty: &SqlType) -> SqlType {
    match (order, ty) {
        (None, _) => ty.without_padding().unwrap_or_else(|| ty.clone()),
        (Some(_), SqlType::Array(element)) => key_type(order, element).array_of(),
        (Some(TextOrder::Fields(orders)), _) => {
            let fields = orders.iter().zip(ty.fields().unwrap_or_default());
            SqlType::Record(
                fields
                    .map(|(order, ty)| key_type(order.as_ref(), ty))
                    .collect(),
            )
        }
        (Some(TextOrder::Locale(_)), SqlType::Jsonb) => SqlType::Jsonb,
        (Some(TextOrder::Locale(_)), _) => SqlType::Bytea,
    }
}

fn locales<'a>(order: Option<&'a TextOrder>, arena: &'a RowArena) -> (Datum<'a>, SqlType) {
    match order {
        None => (Datum::Null, SqlType::Text),
        Some(TextOrder::Locale(locale)) => (Datum::String(locale), SqlType::Text),
        Some(TextOrder::Fields(orders)) => record(
            orders.iter().map(|order| locales(order.as_ref(), arena)),
            arena,
        ),
    }
}

fn paddings<'a>(ty: &SqlType, arena: &'a RowArena) -> (Datum<'a>, SqlType) {
    match (ty, ty.fields()) {
        (SqlType::Array(element), _) => paddings(element, arena),
        (_, Some(fields)) => record(fields.iter().map(|ty| paddings(ty, arena)), arena),
        (_, None) => (Datum::Bool(ty.without_padding().is_some()), SqlType::Bool),
    }
}

fn record<'a>(
    fields: impl Iterator<Item = (Datum<'a>, SqlType)>,
    arena: &'a RowArena,
) -> (Datum<'a>, SqlType) {
    let (values, types): (Vec<_>, _) = fields.unzip();
    (
        arena.make_datum(|packer| packer.push_record(values)),
        SqlType::Record(types),
    )
}
