//! Operators and functions that ignore case for a `citext`.
//!
//! Comparisons need nothing here: the values themselves compare so. Patterns and searches become
//! calls for text, such as `ILIKE` for `LIKE`. All other functions take a `citext` as text.

use super::exact;
use crate::hir::HirScalar;
use crate::types::cast::CastContext;
use crate::types::coerce::{Coercer, Typed};
use repr::{Datum, SqlError, SqlType};

/// The operator for text that `op` means between operands of these types.
pub(crate) fn operator<'a>(op: &'a str, left: &SqlType, right: &SqlType) -> &'a str {
    let known = if *left == SqlType::Unknown {
        right
    } else {
        left
    };
    match (known, op) {
        (SqlType::Citext, "~") => "~*",
        (SqlType::Citext, "!~") => "!~*",
        (SqlType::Citext, "~~") => "~~*",
        (SqlType::Citext, "!~~") => "!~~*",
        _ => op,
    }
}

/// Plans a call of a function that searches a `citext`; `None` if it is another call.
pub(super) fn call(
    coercer: &Coercer<'_>,
    name: &str,
    args: &[Typed],
    position: usize,
) -> Result<Option<Typed>, SqlError> {
    if !ignores_case(args) {
        return Ok(None);
    }
    let call = |name, args| super::call(coercer, name, args, position);
    let arg = |at: usize| as_text(coercer, args[at].clone());
    let lower = |at| call("lower", vec![arg(at)?]);
    let upper = |at| call("upper", vec![arg(at)?]);
    // The second argument as a regular expression that matches only itself.
    let quoted = || {
        call(
            "regexp_replace",
            vec![
                arg(1)?,
                text(r"[][\\^$.|?*+(){}]"),
                text(r"\\\&"),
                text("g"),
            ],
        )
    };
    let planned = match (name, args) {
        ("strpos", [_, _]) => call(name, vec![lower(0)?, lower(1)?]),
        ("replace", [_, _, with]) if is_citext(with) => call(
            "regexp_replace",
            vec![arg(0)?, quoted()?, arg(2)?, text("gi")],
        ),
        ("split_part", [_, _, index]) => {
            let parts = call("regexp_split_to_array", vec![arg(0)?, quoted()?, text("i")])?;
            let index = coercer.coerce(index.clone(), &SqlType::Int32, CastContext::Implicit)?;
            exact("array_get", vec![parts.expr, index], SqlType::Text)
        }
        ("translate", [_, _, _]) => {
            let half = call(name, vec![arg(0)?, lower(1)?, arg(2)?])?;
            call(name, vec![half, upper(1)?, arg(2)?])
        }
        _ => match regex_arguments(coercer, name, args)? {
            Some(args) => call(name, args),
            None => return Ok(None),
        },
    };
    planned.map(Some)
}

/// The arguments with the flag `i`, if the function applies a regular expression to a `citext`.
pub(crate) fn regex_arguments(
    coercer: &Coercer<'_>,
    name: &str,
    args: &[Typed],
) -> Result<Option<Vec<Typed>>, SqlError> {
    let before_flags = match name {
        _ if !ignores_case(args) => return Ok(None),
        "regexp_match" | "regexp_matches" | "regexp_split_to_array" | "regexp_split_to_table" => 2,
        "regexp_replace" => 3,
        _ => return Ok(None),
    };
    let flags = match args.get(before_flags..) {
        Some([]) => text("i"),
        // A later `c` overrides the `i`.
        Some([flags]) if flags.is_unknown() || flags.ty.category() == 'S' => {
            let flags = as_text(coercer, flags.clone())?;
            exact("textcat", vec![text("i").expr, flags.expr], SqlType::Text)?
        }
        Some(_) | None => return Ok(None),
    };
    let texts = args[..before_flags]
        .iter()
        .map(|arg| as_text(coercer, arg.clone()));
    texts.chain([Ok(flags)]).collect::<Result<_, _>>().map(Some)
}

/// With a text as the subject or as what is searched for, the call is one for texts.
fn ignores_case(args: &[Typed]) -> bool {
    matches!(args, [a, b, ..] if is_citext(a) && is_citext(b) && !(a.is_unknown() && b.is_unknown()))
}

fn is_citext(arg: &Typed) -> bool {
    arg.ty == SqlType::Citext || arg.is_unknown()
}

fn as_text(coercer: &Coercer<'_>, arg: Typed) -> Result<Typed, SqlError> {
    let expr = coercer.coerce(arg, &SqlType::Text, CastContext::Implicit)?;
    Ok(Typed::new(expr, SqlType::Text))
}

fn text(text: &str) -> Typed {
    Typed::new(
        HirScalar::literal(Datum::String(text), SqlType::Text),
        SqlType::Text,
    )
}
