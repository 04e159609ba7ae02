//! Overload resolution: the function that a call names, and the value of each parameter.

use super::{body, result};
use crate::builtin::functions::by_name;
use crate::func::{self, Choice, Signature};
use crate::query::expr::{plan_expr, row_of};
use crate::query::mentions::CallMention;
use crate::query::{Ctx, NameUse, QueryContext, needs};
use crate::signature::{current_type, full_name};
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use crate::types::collation::Collation;
use catalog::functions::BodyForm;
use catalog::functions::{Mode, Parameter, TypeRef, UserFunction};
use repr::{RangeKind, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::sql::{Expr, FunctionArg, FunctionArgExpr, ObjectName};
use syntax::ast::variadic_array;
use syntax::name::Name;
use syntax::parse::fold;

pub(super) struct Call {
    pub function: Arc<UserFunction>,
    /// One for each input parameter, of its type.
    pub args: Vec<Typed>,
    /// The type that `anyelement` resolves to.
    pub element: SqlType,
    /// How many calls of `random()` were planned before the arguments.
    pub draws_before: u32,
    pub at: usize,
    /// The parameter of each argument as it is written.
    pub places: Vec<usize>,
    /// The collation of the arguments together.
    pub collation: Collation,
}

impl Call {
    /// The collation that all parameters have. PostgreSQL analyzes a body that is no string before any call.
    pub fn collation_in_body(&self) -> Collation {
        match (self.function.body.form, &self.collation) {
            (BodyForm::Return | BodyForm::Atomic, _) | (_, Collation::Conflict(_)) => {
                Collation::Default
            }
            (BodyForm::String, collation) => collation.as_column(),
        }
    }

    /// The collation of the result, whatever the body reads: that of the arguments, or else of its domain.
    pub fn result_collation(&self, catalog: &catalog::Catalog) -> Collation {
        let domain = self.function.returns.object();
        self.collation
            .or(&Collation::declared(catalog.collation_of_domain(domain)))
    }

    /// Gives a polymorphic result the field names of the argument from which it has its type.
    pub fn with_names(&self, value: Typed) -> Typed {
        let mut args = self.function.called_with().zip(&self.args);
        let named =
            args.find(|(parameter, arg)| parameter.ty.is_polymorphic() && arg.names.are_known());
        match named.filter(|_| self.function.returns.is_polymorphic() && !self.function.returns_set)
        {
            Some((_, arg)) => value.named(arg.names.clone()),
            None => value,
        }
    }
}

/// How an argument finds its parameter.
#[derive(PartialEq)]
enum Notation {
    Positional,
    Named(String),
    Variadic,
}

/// A function that takes arguments written like those of the call.
#[derive(Clone)]
struct Match<'a> {
    function: &'a Arc<UserFunction>,
    /// The input parameter of each argument.
    places: Vec<usize>,
    /// The last arguments are the elements of a VARIADIC parameter.
    spreads: bool,
}

type Candidates<'a> = (Name, Vec<&'a Arc<UserFunction>>);

/// The functions of users with this name, if there are any.
pub(super) fn candidates<'a>(
    qcx: &QueryContext<'a>,
    name: &ObjectName,
) -> Result<Option<Candidates<'a>>, SqlError> {
    // A stored text names them with their schema.
    if qcx.session.catalog.functions.is_empty() || qcx.stored && name.0.len() == 1 {
        return Ok(None);
    }
    let name = Name::new(name)?;
    let params = qcx.params.borrow();
    let bound = params.scope.iter().flat_map(|scope| &scope.bound);
    let mut found = Vec::from_iter(bound.filter_map(|id| qcx.session.catalog.functions.get(*id)));
    if found.is_empty() {
        found = needs::names(qcx).functions_named(&name)?;
    } else {
        let schema =
            |of: &UserFunction| Some(qcx.session.catalog.schemas.get(&of.schema)?.name.as_str());
        found.retain(|of| of.name == name.name && schema(of) == name.schema.as_deref());
        found.dedup_by_key(|of| of.id);
    }
    Ok((!found.is_empty()).then_some((name, found)))
}

/// `None` leaves the call to the built-in functions. `names_item`: it is a FROM item without alias.
pub(super) fn resolve(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: &ObjectName,
    args: &[FunctionArg],
    names_item: bool,
) -> Result<Option<Call>, SqlError> {
    let Some((name, functions)) = candidates(qcx, name)? else {
        return Ok(None);
    };
    let (at, draws_before, sequences) = (
        name.position,
        qcx.random_calls.get(),
        qcx.sequence_use.get(),
    );
    let Some((notations, values)) =
        written_args(qcx, ctx, args)?.map(|args| args.into_iter().unzip::<_, _, Vec<_>, Vec<_>>())
    else {
        return Ok(None);
    };
    let types: Vec<SqlType> = values.iter().map(|value| value.ty.clone()).collect();
    let candidates = |with_builtins| -> (Vec<_>, Vec<_>) {
        overloads(qcx, &name, &functions, &notations, with_builtins)
            .into_iter()
            .unzip()
    };
    let (signatures, matches) = func::yields_to_users(&name.name)
        .then(|| candidates(false))
        .filter(|(own, _)| !matches!(func::select(own, &types), Choice::None))
        .unwrap_or_else(|| candidates(true));
    let chosen = match func::select(&signatures, &types) {
        Choice::One(chosen) => Some(chosen),
        Choice::None if by_name(&name.name).next().is_some() => None,
        Choice::None => return Err(func::no_function(&name.to_string(), &types, at)),
        Choice::Ambiguous => return Err(func::ambiguous(&name.to_string(), &types, at)),
    };
    let same = signatures
        .iter()
        .zip(&matches)
        .filter(|(s, _)| chosen.as_ref().is_some_and(|c| c.signature.args == s.args));
    let same: Vec<&Match<'_>> = same.filter_map(|(_, found)| found.as_ref()).collect();
    let (found, chosen) = match (&same[..], chosen) {
        ([found], Some(chosen)) => (*found, chosen),
        ([], _) => {
            // The arguments are planned again.
            qcx.sequence_use.set(sequences);
            return Ok(None);
        }
        _ => return Err(func::ambiguous(&name.to_string(), &types, at)),
    };
    let function = Arc::clone(found.function);
    let declared = chosen.signature.args.iter().zip(&types);
    let mut polymorphic = declared.filter(|(declared, _)| is_polymorphic(declared));
    let is_undetermined = if takes_any_range(&function) {
        let mut parameters = function.called_with().enumerate();
        !parameters.any(|(at, of)| of.ty.is_any_range() && found.places.contains(&at))
    } else {
        function.input_types().any(TypeRef::is_polymorphic)
            && polymorphic.all(|(_, ty)| *ty == SqlType::Unknown)
    };
    if is_undetermined {
        let message = "could not determine polymorphic type because input has type unknown";
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(at));
    }
    note_call(qcx, &name, &function, names_item)?;
    let of_domains = function
        .input_types()
        .filter_map(|ty| qcx.session.catalog.collation_of_domain(ty.object()));
    let collation = qcx
        .collations()
        .of_all(&values)?
        .or(&Collation::declared(of_domains.last()));
    let args = bound_args(qcx, found, values, &chosen.ret)?;
    Ok(Some(Call {
        function,
        args,
        element: chosen.ret,
        draws_before,
        at,
        places: found.places.clone(),
        collation,
    }))
}

/// `None` for `f(*)`.
fn written_args(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    args: &[FunctionArg],
) -> Result<Option<Vec<(Notation, Typed)>>, SqlError> {
    let mut all: Vec<(Notation, Typed)> = vec![];
    for arg in args {
        let array = variadic_array(arg);
        let (notation, arg) = match arg {
            FunctionArg::Unnamed(arg) if array.is_some() => (Notation::Variadic, arg),
            FunctionArg::Unnamed(arg) => (Notation::Positional, arg),
            FunctionArg::Named { name, arg, .. }
            | FunctionArg::ExprNamed {
                name: Expr::Identifier(name),
                arg,
                ..
            } => (Notation::Named(fold(name)), arg),
            FunctionArg::ExprNamed { .. } => return Ok(None),
        };
        let problem = match &notation {
            Notation::Named(name) => all
                .iter()
                .any(|(other, _)| *other == notation)
                .then(|| format!("argument name \"{name}\" used more than once")),
            Notation::Positional | Notation::Variadic => all
                .last()
                .filter(|(last, _)| *last != Notation::Positional)
                .map(|_| "positional argument cannot follow named argument".to_owned()),
        };
        if let Some(message) = problem {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let value = match arg {
            FunctionArgExpr::Expr(expr) => plan_expr(qcx, ctx, array.unwrap_or(expr))?,
            FunctionArgExpr::QualifiedWildcard(name) => row_of(qcx, ctx, name)?,
            FunctionArgExpr::Wildcard | FunctionArgExpr::WildcardWithOptions(_) => return Ok(None),
        };
        // JDBC passes a parameter of this type for the result.
        if value.ty != SqlType::Void {
            all.push((notation, value));
        }
    }
    Ok(Some(all))
}

/// The candidates for a call; built-in functions have no [`Match`]. Each signature returns
/// `anyelement`, so the chosen one shows how that type was resolved.
fn overloads<'a>(
    qcx: &QueryContext<'_>,
    name: &Name,
    functions: &[&'a Arc<UserFunction>],
    notations: &[Notation],
    with_builtins: bool,
) -> Vec<(Signature, Option<Match<'a>>)> {
    let signature = |args, variadic| Signature {
        name: "",
        args,
        variadic,
        ret: SqlType::AnyElement,
        func: "",
    };
    let is_plain = name.schema.is_none() && notations.iter().all(|n| *n == Notation::Positional);
    let builtin = by_name(&name.name).filter(|_| with_builtins && is_plain);
    let mut all: Vec<(Signature, Option<Match<'a>>)> = builtin
        .map(|f| (signature(f.args.clone(), f.variadic), None))
        .collect();
    let mut matches: Vec<Match<'a>> = functions
        .iter()
        .filter_map(|f| matched(f, notations))
        .collect();
    matches.sort_by_key(|found| {
        (
            functions
                .iter()
                .position(|f| f.schema == found.function.schema),
            found.spreads,
            takes_any_range(found.function),
        )
    });
    // There is a fixed number of range types, so a function of any range has a signature for each of them.
    let instances = matches
        .into_iter()
        .flat_map(|found| match takes_any_range(found.function) {
            true => RangeKind::ALL
                .map(|kind| (found.clone(), Some(kind.subtype())))
                .to_vec(),
            false => vec![(found, None)],
        });
    for (found, element) in instances {
        let inputs: Vec<&Parameter> = found.function.called_with().collect();
        let types = found.places.iter().map(|place| {
            let declared = &inputs[*place].ty;
            let instance = element
                .as_ref()
                .and_then(|element| declared.instance(element));
            let ty = instance.unwrap_or_else(|| current_type(qcx.session.catalog, declared).ty);
            if found.spreads && inputs[*place].mode == Mode::Variadic {
                element_of(ty)
            } else {
                ty
            }
        });
        let types: Vec<SqlType> = types.collect();
        let rank = |of: &Match<'_>| (of.function.schema, of.spreads);
        let is_hidden = all.iter().any(|(earlier, of)| {
            earlier.args == types
                && (element.is_some() || of.as_ref().map(rank) != Some(rank(&found)))
        });
        if !is_hidden {
            let ret = element.unwrap_or(SqlType::AnyElement);
            all.push((
                Signature {
                    ret,
                    ..signature(types, false)
                },
                Some(found),
            ));
        }
    }
    // The first exact match is chosen.
    all.sort_by_key(|(signature, _)| signature.args.iter().any(is_polymorphic));
    all
}

fn takes_any_range(function: &UserFunction) -> bool {
    function.input_types().any(TypeRef::is_any_range)
}

fn is_polymorphic(ty: &SqlType) -> bool {
    matches!(ty, SqlType::AnyElement | SqlType::AnyArray)
}

fn element_of(array: SqlType) -> SqlType {
    match array {
        SqlType::Array(element) => *element,
        _ => SqlType::AnyElement,
    }
}

fn matched<'a>(function: &'a Arc<UserFunction>, notations: &[Notation]) -> Option<Match<'a>> {
    let inputs: Vec<&Parameter> = function.called_with().collect();
    let spreads = inputs
        .last()
        .is_some_and(|last| last.mode == Mode::Variadic)
        && notations.iter().all(|n| *n == Notation::Positional);
    let mut places = vec![];
    for (at, notation) in notations.iter().enumerate() {
        places.push(match notation {
            Notation::Named(name) => inputs
                .iter()
                .position(|p| p.name == *name)
                .filter(|place| !places.contains(place))?,
            Notation::Positional if spreads => at.min(inputs.len() - 1),
            Notation::Positional | Notation::Variadic => (at < inputs.len()).then_some(at)?,
        });
    }
    let is_complete = inputs
        .iter()
        .enumerate()
        .all(|(at, p)| p.default.is_some() || places.contains(&at));
    is_complete.then_some(Match {
        function,
        places,
        spreads,
    })
}

fn bound_args(
    qcx: &QueryContext<'_>,
    found: &Match<'_>,
    values: Vec<Typed>,
    element: &SqlType,
) -> Result<Vec<Typed>, SqlError> {
    let mut given = vec![vec![]; found.function.called_with().count()];
    for (place, value) in found.places.iter().zip(values) {
        given[*place].push(value);
    }
    let mut args = vec![];
    for (parameter, mut given) in found.function.called_with().zip(given) {
        let to = result::concrete(qcx, &parameter.ty, element);
        let value = match &parameter.default {
            Some(sql) if given.is_empty() => body::default(qcx, found.function, sql, &to)?,
            _ if found.spreads && parameter.mode == Mode::Variadic => {
                let element = element_of(to.ty.clone());
                let elements = given
                    .into_iter()
                    .map(|value| qcx.coercer().coerce(value, &element, CastContext::Implicit));
                Typed::new(
                    cast::call(
                        "make_array",
                        elements.collect::<Result<_, _>>()?,
                        to.ty.clone(),
                    )?,
                    to.ty,
                )
            }
            _ if parameter.ty == TypeRef::Record => given.remove(0),
            _ => result::cast(qcx, given.remove(0), &to)?,
        };
        args.push(result::with_field_names(qcx, value, &parameter.ty));
    }
    Ok(args)
}

fn note_call(
    qcx: &QueryContext<'_>,
    name: &Name,
    function: &UserFunction,
    names_item: bool,
) -> Result<(), SqlError> {
    let (id, start, end) = (function.id, name.position, name.end);
    let full_name = full_name(qcx.session.catalog, function);
    qcx.uses.borrow_mut().push(NameUse {
        start,
        end,
        full_name,
    });
    if let Some(mentions) = &qcx.mentions {
        mentions.borrow_mut().calls.push(CallMention {
            id,
            place: start..end,
            names_item,
            definer: None,
        });
    }
    needs::note_call(qcx, id)
}
