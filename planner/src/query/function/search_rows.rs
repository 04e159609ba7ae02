//! The functions of text search that return rows.

use crate::func;
use crate::query::QueryContext;
use crate::query::function::table_function::{Returns, TableCall};
use crate::types::cast::{CastContext, is_string};
use crate::types::coerce::Typed;
use plan::TableFunc;
use plan::scalar::func::SearchRows;
use repr::{Feature, SqlError, SqlType};

pub(super) fn named(name: &str, args: &[Typed]) -> Option<SearchRows> {
    match (name, args) {
        ("unnest", [vector]) if vector.ty == SqlType::TsVector => Some(SearchRows::Lexemes),
        ("ts_token_type", [_]) => Some(SearchRows::TokenKinds),
        ("ts_parse", [_, _]) => Some(SearchRows::Tokens),
        ("ts_debug", [_] | [_, _]) => Some(SearchRows::Analysis),
        (_, _) => None,
    }
}

pub(super) fn call(
    qcx: &QueryContext<'_>,
    rows: SearchRows,
    mut args: Vec<Typed>,
    at: usize,
) -> Result<TableCall, SqlError> {
    use SqlType::{Int16, Int32, Oid, RegConfig, RegDictionary, Text, TsVector};

    if !qcx.session.catalog.level.has(Feature::TextSearch) {
        return Err(SqlError::needs_upgrade(rows.name()).at(at));
    }
    let given = Vec::from_iter(args.iter().map(|arg| arg.ty.clone()));
    if rows == SearchRows::Analysis && args.len() == 1 {
        args.insert(
            0,
            Typed::new(
                func::text_search::default_configuration(qcx.session),
                RegConfig,
            ),
        );
    }
    let parser = if is_string(&args[0].ty) { Text } else { Oid };
    let (first, returns) = match rows {
        SearchRows::Lexemes => (
            TsVector,
            Returns::columns(
                &["lexeme", "positions", "weights"],
                vec![Text, Int16.array_of(), Text.array_of()],
            ),
        ),
        SearchRows::TokenKinds => (
            parser,
            Returns::columns(&["tokid", "alias", "description"], vec![Int32, Text, Text]),
        ),
        SearchRows::Tokens => (
            parser,
            Returns::columns(&["tokid", "token"], vec![Int32, Text]),
        ),
        SearchRows::Analysis => {
            let names = [
                "alias",
                "description",
                "token",
                "dictionaries",
                "dictionary",
                "lexemes",
            ];
            let types = vec![
                Text,
                Text,
                Text,
                RegDictionary.array_of(),
                RegDictionary,
                Text.array_of(),
            ];
            (RegConfig, Returns::columns(&names, types))
        }
    };
    let coerce = |(arg, ty): (Typed, SqlType)| match arg.is_unknown() {
        true => qcx.coercer().coerce(arg, &ty, CastContext::Implicit),
        false => (qcx.coercer().try_coerce(arg, &ty, CastContext::Implicit))
            .map_err(|_| func::no_function(rows.name(), &given, at)),
    };
    let mut args = args
        .into_iter()
        .zip([first, Text])
        .map(coerce)
        .collect::<Result<Vec<_>, _>>()?;
    if rows == SearchRows::Analysis {
        args.extend(func::configuration::of_users(qcx.session));
    }
    Ok(TableCall {
        func: TableFunc::Search(rows),
        args,
        returns,
    })
}
