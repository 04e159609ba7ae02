//! Functions that follow a `jsonpath`.

mod run;
mod time;

use super::{FuncDef, make};
use crate::scalar::eval::EvalCtx;
use repr::json::JsonValue;
use repr::json::path::JsonPath;
use repr::{Datum, Level, RowArena, SqlError, SqlState};
use run::{Failure, Found};
use std::cell::RefCell;
use std::sync::Arc;

// Arguments: value, path [, variables [, whether errors are silent]].
pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("jsonb_path_exists", |ctx, _, a, _| {
        exists(ctx, a, is_silent(a))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::fallible("jsonb_path_exists_opr", |ctx, _, a, _| exists(ctx, a, true))
        .nullable()
        .since(Level(1)),
    FuncDef::fallible("jsonb_path_match", |ctx, _, a, arena| {
        matches(ctx, a, is_silent(a), arena)
    })
    .nullable()
    .since(Level(1)),
    FuncDef::fallible("jsonb_path_match_opr", |ctx, _, a, arena| {
        matches(ctx, a, true, arena)
    })
    .nullable()
    .since(Level(1)),
    FuncDef::fallible("jsonb_path_query_array", |ctx, _, a, arena| {
        let found = query(ctx, a, arena)?;
        make(arena, |writer| {
            writer.begin_array()?;
            for value in found {
                writer.value(value.unwrap_jsonb())?;
            }
            writer.end()
        })
    })
    .since(Level(1)),
    FuncDef::fallible("jsonb_path_query_first", |ctx, _, a, arena| {
        let found = query(ctx, a, arena)?;
        Ok(found.into_iter().next().unwrap_or(Datum::Null))
    })
    .nullable()
    .since(Level(1)),
];

fn is_silent(a: &[Datum<'_>]) -> bool {
    a.get(3).is_some_and(|silent| silent.is_true())
}

/// Parsed paths that a thread keeps: most queries use one constant path over many rows.
const CACHED_MAX: usize = 32;

thread_local! {
    /// Most recently used first. A memo: it never changes a result.
    static CACHE: RefCell<Vec<(String, Arc<JsonPath>)>> = const { RefCell::new(Vec::new()) };
}

fn parsed(text: &str) -> Result<Arc<JsonPath>, SqlError> {
    CACHE.with_borrow_mut(|cache| {
        match cache.iter().position(|(cached, _)| cached == text) {
            Some(at) => cache[..=at].rotate_right(1),
            None => {
                let path = Arc::new(JsonPath::parse(text)?);
                cache.truncate(CACHED_MAX - 1);
                cache.insert(0, (text.to_owned(), path));
            }
        }
        Ok(Arc::clone(&cache[0].1))
    })
}

fn exists<'a>(ctx: &EvalCtx, a: &[Datum<'_>], silent: bool) -> Result<Datum<'a>, SqlError> {
    let (path, arena) = (parsed(a[1].unwrap_str())?, RowArena::new());
    match run::run(ctx, &path, a[0], a.get(2).copied(), None, &arena) {
        Ok(found) => Ok(Datum::Bool(found)),
        Err(Failure::Path(_)) if silent => Ok(Datum::Null),
        Err(failure) => Err(failure.into()),
    }
}

/// All that the path finds, as `jsonb`. If errors are silent, that is what was found before one.
pub(super) fn query<'a>(
    ctx: &EvalCtx,
    a: &[Datum<'_>],
    arena: &'a RowArena,
) -> Result<Vec<Datum<'a>>, SqlError> {
    let (path, scratch) = (parsed(a[1].unwrap_str())?, RowArena::new());
    let mut found: Found<'_> = vec![];
    let vars = a.get(2).copied();
    match run::run(ctx, &path, a[0], vars, Some(&mut found), &scratch) {
        Ok(_) => {}
        Err(Failure::Path(_)) if is_silent(a) => {}
        Err(failure) => return Err(failure.into()),
    }
    let values = found.into_iter();
    values
        .map(|item| make(arena, |writer| writer.value(item.to_jsonb(&scratch)?)))
        .collect()
}

fn matches<'a>(
    ctx: &EvalCtx,
    a: &[Datum<'_>],
    silent: bool,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let mut args: Vec<Datum<'_>> = a.iter().take(3).copied().collect();
    if args.len() < 3 {
        args.push(make(arena, |writer| {
            writer.begin_object()?;
            writer.end()
        })?);
    }
    args.push(Datum::Bool(silent));
    let found = query(ctx, &args, arena)?;
    if let [value] = found.as_slice() {
        match value.unwrap_jsonb().value() {
            JsonValue::Bool(value) => return Ok(Datum::Bool(value)),
            JsonValue::Null => return Ok(Datum::Null),
            _ => {}
        }
    }
    if silent {
        Ok(Datum::Null)
    } else {
        Err(SqlError::new(
            SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED,
            "single boolean result is expected",
        ))
    }
}
