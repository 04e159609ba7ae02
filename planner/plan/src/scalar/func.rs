//! The scalar functions: tables of named implementations.
//!
//! A function is known by its stable name, which is the one that plans are encoded with:
//! PostgreSQL's internal name (`pg_proc.prosrc`) where PostgreSQL has the function, else a
//! descriptive one. Overloads are distinct functions; arguments already have the exact type that
//! the implementation expects. Each family is one file with one table; [`all`] chains the tables.
//!
//! Some functions depend on settings such as the time zone. They use the settings of the
//! evaluation, unless they are bound to fixed ones ([`Func::bound_to`]): then a plan means the same
//! wherever it runs.
//!
//! A new function that uses time zones, Unicode tables or the math library must be known to `libraries`.

use crate::scalar::eval::EvalCtx;
use repr::format::FormatCtx;
use repr::{Datum, Level, RowArena, SqlError, SqlType};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cmp::Ordering;
use std::collections::HashMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::OnceLock;

pub(crate) mod aggregate;
mod array;
mod boolean;
mod bytes;
mod cast;
mod collate;
mod compare;
pub mod deferred;
mod enumeration;
mod inet;
mod json;
mod json_strings;
mod known;
mod libraries;
mod number;
mod range;
mod routine;
pub(crate) mod search;
mod sequence;
mod session;
mod system_info;
pub(crate) mod text;
mod time;
mod uuid;

pub use enumeration::lists_labels;
pub use json::{JsonRows, RecordColumn};
pub use known::KnownFunc;
pub use search::{SearchRows, configuration_named, dictionary_named};
pub use text::quote::{quote_ident, quote_literal};

/// The result of a function's implementation.
pub type EvalResult<'a> = Result<Datum<'a>, SqlError>;

/// An implementation over evaluated arguments. `ty` is the result type of the call, typmod
/// included; results that need memory borrow from the arena.
pub type EvalFn = for<'a> fn(
    ctx: &EvalCtx,
    ty: &SqlType,
    args: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a>;

/// How a function treats its arguments.
#[derive(Clone, Copy)]
pub enum Kind {
    /// NULL if any argument is NULL; the implementation never sees one.
    Strict(EvalFn),
    /// The implementation sees NULL arguments.
    NullAware(EvalFn),
    /// The evaluator itself decides which arguments to evaluate.
    Lazy(LazyKind),
}

/// The functions that do not evaluate all of their arguments, or do not fail with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LazyKind {
    /// FALSE if any argument is, whatever the others are, errors included.
    And,
    /// TRUE if any argument is, whatever the others are, errors included.
    Or,
    /// The first argument that is not NULL; arguments after it are not evaluated.
    Coalesce,
    /// The last argument, which reads the others: see [`crate::scalar::operands`].
    WithOperands,
    /// One of those.
    Operand,
    /// The argument, or NULL if it fails.
    OrNull,
    /// The error of the argument, as a value.
    ErrorOf,
    /// A routine with its body: see [`crate::routine`].
    Routine,
    /// A call of the routine in whose body it stands.
    Recursion,
    /// A variable of that routine.
    Variable,
}

/// One function.
pub struct FuncDef {
    /// The stable name.
    pub name: &'static str,
    pub kind: Kind,
    /// Whether evaluation over arguments of the right types can raise an error.
    pub can_error: bool,
    /// Whether the result can be NULL although no argument is.
    pub introduces_nulls: bool,
    /// The function whose result is the negation of this one's (`lt` and `ge`), NULL going to NULL.
    pub negation: Option<&'static str>,
    /// The function that gives the same result with its two arguments exchanged (`lt` and `gt`,
    /// `eq` and itself).
    pub commuted: Option<&'static str>,
    /// Depends on settings (time zone, styles): not to be folded before it is known whose they are.
    session_dependent: bool,
    /// Needs the catalog that an evaluation may or may not have.
    pub reads_catalog: bool,
    /// Asks the session for each call: a function of sequences or locks, or `pg_notify`.
    pub asks_session: bool,
    /// The first level at which every node knows the function.
    since: Level,
    /// The function whose result this one gets right. Stored plans may still name it.
    corrects: Option<&'static str>,
}

impl FuncDef {
    const fn new(name: &'static str, kind: Kind) -> FuncDef {
        FuncDef {
            name,
            kind,
            can_error: false,
            introduces_nulls: false,
            negation: None,
            commuted: None,
            session_dependent: false,
            reads_catalog: false,
            asks_session: false,
            since: Level(0),
            corrects: None,
        }
    }

    /// A strict function that never fails.
    pub(crate) const fn strict(name: &'static str, f: EvalFn) -> FuncDef {
        FuncDef::new(name, Kind::Strict(f))
    }

    /// A strict function that may raise an error.
    pub(crate) const fn fallible(name: &'static str, f: EvalFn) -> FuncDef {
        FuncDef {
            can_error: true,
            ..FuncDef::new(name, Kind::Strict(f))
        }
    }

    /// A function that sees NULL arguments and never returns NULL.
    pub(crate) const fn null_aware(name: &'static str, f: EvalFn) -> FuncDef {
        FuncDef::new(name, Kind::NullAware(f))
    }

    pub(crate) const fn lazy(name: &'static str, kind: LazyKind) -> FuncDef {
        FuncDef::new(name, Kind::Lazy(kind))
    }

    /// Marks that the result can be NULL without a NULL argument.
    pub(crate) const fn nullable(self) -> FuncDef {
        FuncDef {
            introduces_nulls: true,
            ..self
        }
    }

    /// Marks that evaluation can fail.
    pub(crate) const fn erring(self) -> FuncDef {
        FuncDef {
            can_error: true,
            ..self
        }
    }

    pub(crate) const fn negated_by(self, name: &'static str) -> FuncDef {
        FuncDef {
            negation: Some(name),
            ..self
        }
    }

    pub(crate) const fn commutes_to(self, name: &'static str) -> FuncDef {
        FuncDef {
            commuted: Some(name),
            ..self
        }
    }

    pub(crate) const fn by_session(self) -> FuncDef {
        FuncDef {
            session_dependent: true,
            ..self
        }
    }

    /// Marks that the catalog is looked into, along the session's search path.
    pub(crate) const fn reading_catalog(self) -> FuncDef {
        FuncDef {
            session_dependent: true,
            reads_catalog: true,
            ..self
        }
    }

    /// Marks that the session has to be asked for each call.
    pub(crate) const fn asking_session(self) -> FuncDef {
        FuncDef {
            asks_session: true,
            ..self
        }
    }

    /// Marks a function that releases of lower levels do not have: below this level its use is
    /// refused.
    pub(crate) const fn since(self, level: Level) -> FuncDef {
        assert!(
            level.0 <= Level::NEWEST_EXPRESSIONS.0,
            "raise Level::NEWEST_EXPRESSIONS, or plans are not checked for this function"
        );
        FuncDef {
            since: level,
            ..self
        }
    }

    /// Marks a function that gives another result than `name`, which it replaces from this level
    /// on. `name` stays in its table, and does what it always did: a stored plan means the same on
    /// every node. Only this one is used by the planner.
    pub(crate) const fn corrects(self, name: &'static str, since: Level) -> FuncDef {
        FuncDef {
            corrects: Some(name),
            ..self.since(since)
        }
    }

    /// Whether a call has a value only inside `with_operands`. It is no constant, although its
    /// argument is one.
    pub fn is_operand(&self) -> bool {
        matches!(self.kind, Kind::Lazy(LazyKind::Operand))
    }

    /// Whether a call over constants is itself a constant, which planning may compute. A routine
    /// is not: it might never end.
    pub fn folds(&self) -> bool {
        use LazyKind::{Operand, Recursion, Routine, Variable};
        !matches!(
            self.kind,
            Kind::Lazy(Operand | Routine | Recursion | Variable)
        ) && !self.asks_session
            && !self.calls_routine()
    }

    /// Whether the session runs a user's routine for a call.
    pub fn calls_routine(&self) -> bool {
        (self.asks_session || self.reads_catalog)
            && [KnownFunc::CallRoutine.name(), KnownFunc::ReadRoutine.name()].contains(&self.name)
    }

    /// Whether a call succeeds even if its argument fails.
    pub fn catches_errors(&self) -> bool {
        matches!(self.kind, Kind::Lazy(LazyKind::OrNull | LazyKind::ErrorOf))
    }

    /// Whether a NULL argument always makes the result NULL.
    pub fn propagates_nulls(&self) -> bool {
        match self.kind {
            Kind::Strict(_) => true,
            Kind::NullAware(_) | Kind::Lazy(_) => false,
        }
    }
}

/// All functions, family by family.
pub fn all() -> impl Iterator<Item = &'static FuncDef> {
    let tables = [
        array::TABLE,
        cast::array::TABLE,
        array::part::TABLE,
        array::search::TABLE,
        array::delimited::TABLE,
        bytes::bit_text::TABLE,
        bytes::bits::TABLE,
        boolean::TABLE,
        number::band::TABLE,
        number::bucket::TABLE,
        bytes::TABLE,
        cast::number::TABLE,
        cast::text::TABLE,
        cast::time::TABLE,
        system_info::TABLE,
        super::catalog_fns::TABLE,
        collate::TABLE,
        compare::TABLE,
        text::convert::TABLE,
        time::date::TABLE,
        number::degrees::TABLE,
        deferred::TABLE,
        enumeration::TABLE,
        time::extract::TABLE,
        text::format_text::TABLE,
        aggregate::fraction::TABLE,
        bytes::hash::TABLE,
        aggregate::hypothetical::TABLE,
        text::identifier::TABLE,
        inet::TABLE,
        time::interval::TABLE,
        bytes::lookup_hash::TABLE,
        text::normal_form::TABLE,
        number::numeric::TABLE,
        number::numeric::compact::TABLE,
        aggregate::ordered::TABLE,
        aggregate::regression::TABLE,
        time::overlaps::TABLE,
        text::pad::TABLE,
        text::pattern::TABLE,
        text::quote::TABLE,
        number::random::TABLE,
        aggregate::reach::TABLE,
        text::regex::TABLE,
        range::TABLE,
        routine::TABLE,
        sequence::TABLE,
        session::TABLE,
        text::similar::TABLE,
        text::TABLE,
        time::timestamp::TABLE,
        time::to_char::TABLE,
        time::to_date::TABLE,
        number::to_number::TABLE,
        cast::typmod::TABLE,
        uuid::TABLE,
        time::zone::TABLE,
        time::timetz::TABLE,
        text::unaccent::TABLE,
        bytes::crypt::TABLE,
    ];
    tables
        .into_iter()
        .chain(number::integer::TABLES)
        .chain(number::float::TABLES)
        .chain(json::TABLES)
        .chain(search::TABLES)
        .flatten()
        .chain(super::catalog_fns::REG.iter().flatten())
}

/// A function of the tables, perhaps bound to settings. Identity, order and encoding go by the
/// stable name and the settings.
#[derive(Clone, Copy)]
pub struct Func {
    def: &'static FuncDef,
    /// Bound settings, which override those of the evaluation. Only functions that depend on
    /// settings have some.
    settings: Option<FormatCtx>,
}

/// Between a function's name and its settings in encoded plans.
const BOUND_TO: char = '@';

impl Func {
    /// The function with this stable name.
    pub fn by_name(name: &str) -> Option<Func> {
        static INDEX: OnceLock<HashMap<&'static str, &'static FuncDef>> = OnceLock::new();
        let index = INDEX.get_or_init(|| all().map(|def| (def.name, def)).collect());
        index.get(name).map(|def| Func {
            def,
            settings: None,
        })
    }

    /// A function that the caller knows to exist.
    ///
    /// # Panics
    /// If there is none of this name: for names that are constants of the program.
    #[track_caller]
    pub fn get(name: &str) -> Func {
        match Func::by_name(name) {
            Some(func) => func,
            None => panic!("no scalar function is named {name:?}"),
        }
    }

    #[inline]
    pub fn name(self) -> &'static str {
        self.def.name
    }

    #[inline]
    pub fn def(self) -> &'static FuncDef {
        self.def
    }

    /// The function as it is under these settings, whoever evaluates it. One that is bound already
    /// stays as it is, and so does one that looks into the catalog: that is not part of a plan.
    pub fn bound_to(self, settings: &FormatCtx) -> Func {
        let binds = self.session_dependent() && !self.def.reads_catalog;
        Func {
            settings: if binds {
                Some(*settings)
            } else {
                self.settings
            },
            ..self
        }
    }

    /// The settings that the function is bound to.
    #[inline]
    pub fn settings(&self) -> Option<&FormatCtx> {
        self.settings.as_ref()
    }

    /// Whether the result depends on the settings of whoever evaluates the function.
    pub fn session_dependent(self) -> bool {
        self.def.session_dependent && self.settings.is_none()
    }

    /// The function whose result is the negation of this one's.
    pub fn negation(self) -> Option<Func> {
        self.def.negation.map(Func::get)
    }

    /// The function that stands for this one where all nodes understand `level` and no more; `None`
    /// if there is none.
    pub fn at_level(self, level: Level) -> Option<Func> {
        let mut func = self;
        while func.def.since > level {
            func = Func {
                settings: func.settings,
                ..Func::get(func.def.corrects?)
            };
        }
        Some(func)
    }

    /// The function that gets this one's result right: a plan that names this one has to be made
    /// again.
    pub fn corrected_by(self) -> Option<Func> {
        static INDEX: OnceLock<HashMap<&'static str, &'static str>> = OnceLock::new();
        let index = INDEX.get_or_init(|| {
            let corrections = all().filter_map(|def| Some((def.corrects?, def.name)));
            corrections.collect()
        });
        index.get(self.def.name).map(|name| Func::get(name))
    }

    /// The function that takes this one's two arguments in the other order.
    pub fn commuted(self) -> Option<Func> {
        self.def.commuted.map(Func::get)
    }

    #[inline]
    pub fn is(self, known: KnownFunc) -> bool {
        self.def.name == known.name()
    }
}

impl std::ops::Deref for Func {
    type Target = FuncDef;

    #[inline]
    fn deref(&self) -> &FuncDef {
        self.def
    }
}

impl fmt::Debug for Func {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.def.name)
    }
}

impl fmt::Display for Func {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.def.name)
    }
}

impl PartialEq for Func {
    #[inline]
    fn eq(&self, other: &Func) -> bool {
        std::ptr::eq(self.def, other.def) && self.settings == other.settings
    }
}

impl Eq for Func {}

impl PartialOrd for Func {
    fn partial_cmp(&self, other: &Func) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Func {
    fn cmp(&self, other: &Func) -> Ordering {
        let settings = |func: &Func| func.settings.map(|s| s.encode());
        let by_name = self.def.name.cmp(other.def.name);
        by_name.then_with(|| {
            if self.settings == other.settings {
                Ordering::Equal
            } else {
                settings(self).cmp(&settings(other))
            }
        })
    }
}

impl Hash for Func {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.def.name.hash(state);
    }
}

impl Serialize for Func {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.settings {
            None => serializer.serialize_str(self.def.name),
            Some(settings) => serializer.collect_str(&format_args!(
                "{}{BOUND_TO}{}",
                self.def.name,
                settings.encode()
            )),
        }
    }
}

impl<'de> Deserialize<'de> for Func {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Func, D::Error> {
        let text = String::deserialize(deserializer)?;
        let (name, settings) = match text.split_once(BOUND_TO) {
            None => (text.as_str(), None),
            Some((name, settings)) => (name, Some(FormatCtx::decode(settings))),
        };
        let func = match (Func::by_name(name), settings) {
            (func, None) => func,
            (Some(func), Some(Some(settings))) => {
                let bound = func.bound_to(&settings);
                bound.settings.is_some().then_some(bound)
            }
            (_, Some(_)) => None,
        };
        func.ok_or_else(|| serde::de::Error::custom(format!("unknown scalar function {text:?}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_part_of_a_function_that_depends_on_them() {
        let tokyo = FormatCtx {
            timezone: repr::TimeZone::parse("Asia/Tokyo").unwrap(),
            ..FormatCtx::default()
        };
        let free = Func::get("cast_timestamptz_to_date");
        let bound = free.bound_to(&tokyo);
        assert_ne!(bound, free);
        assert_ne!(bound.cmp(&free), Ordering::Equal);
        assert_eq!(bound.bound_to(&FormatCtx::default()), bound);
        let bytes = repr::codec::encode(1, &bound);
        let decoded = repr::codec::decode::<Func>(1..=1, 1000, &bytes);
        assert_eq!(decoded.unwrap(), bound);
        for other in ["int4pl", "regclassin"]
            .iter()
            .filter_map(|n| Func::by_name(n))
        {
            assert_eq!(other.bound_to(&tokyo), other);
        }
    }

    /// Plans name functions; two of one name, or a dangling reference, would change what a stored
    /// plan means.
    #[test]
    fn names_are_unique_and_references_resolve() {
        let mut seen = std::collections::BTreeSet::new();
        for def in all() {
            assert!(seen.insert(def.name), "{} is defined twice", def.name);
        }
        for def in all() {
            for name in def.negation.iter().chain(&def.commuted) {
                assert!(
                    Func::by_name(name).is_some(),
                    "{} refers to {name}",
                    def.name
                );
            }
            if let Some(name) = def.negation {
                assert_eq!(Func::get(name).def().negation, Some(def.name));
            }
            if let Some(name) = def.commuted {
                assert_eq!(Func::get(name).def().commuted, Some(def.name));
            }
            if let Some(name) = def.corrects {
                let older = Func::by_name(name);
                let older = older.unwrap_or_else(|| panic!("{} corrects {name}", def.name));
                assert!(
                    older.def().since < def.since,
                    "{} corrects {name}",
                    def.name
                );
                assert_eq!(older.corrected_by(), Some(Func::get(def.name)));
            }
        }
    }
}
