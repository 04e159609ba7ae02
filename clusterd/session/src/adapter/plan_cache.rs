//! The plans that the sessions of a node share. In the extended protocol, statements with the same text
//! and parameter types have one plan: many drivers parse a statement anew for each execution. In the
//! simple protocol, so do statements that differ only in literals.
//!
//! Literals are replaced by typed parameters where this cannot change the meaning of the statement:
//! after a comparison operator, LIKE, `@>`, `&&`, `?` or BETWEEN, in the lists, rows and arrays that
//! are compared, in the tuples of `INSERT ... VALUES`, and where UPDATE adds or subtracts them. A string
//! may have a cast there, and a number may begin a sum of numbers. All others remain part of the key.
//! Statements with comments, parameters or other forms of strings are
//! not cached.

use crate::statement::prepared::Prepared;
use parking_lot::RwLock;
use repr::SqlType;
use std::collections::HashMap;
use std::sync::Arc;
use syntax::scan::{Kind, Token, Tokens};

/// Statements longer than this are planned each time.
const TEXT_BYTES_MAX: usize = 4096;
/// Maximum number of cached plans. The cache is emptied when it is full.
const PLANS_MAX: usize = 4096;
/// Larger plans are not cached: many of them would take gigabytes.
const PLAN_BYTES_MAX: usize = 16 << 10;
/// Maximum number of literals that are replaced in one statement.
const LITERALS_MAX: usize = 256;
/// A longer list keeps its literals: the planner turns only constants into a set.
const LIST_LITERALS_MAX: usize = 64;

/// The types to which drivers cast their strings. Their values name no objects of the catalog.
const CAST_TYPES: [&str; 8] = [
    "date",
    "inet",
    "interval",
    "jsonb",
    "numeric",
    "timestamp",
    "timestamptz",
    "uuid",
];

/// A statement with its literals replaced by parameters.
#[derive(Debug, PartialEq)]
pub struct ParameterizedSql<'a> {
    /// The text with `$n` in place of the literals.
    pub text: String,
    pub literals: Vec<Literal<'a>>,
}

/// A replaced literal. Its class is part of the cache key, because it determines types.
#[derive(Clone, Debug, PartialEq)]
pub enum Literal<'a> {
    Int4(i32),
    Int8(i64),
    /// A string without backslashes or doubled quotes: its type comes from the context.
    Unknown(&'a str),
}

impl Literal<'_> {
    /// The type that the parameter is declared with; `None` if it is inferred from the context.
    pub fn declared(&self) -> Option<SqlType> {
        match self {
            Literal::Int4(_) => Some(SqlType::Int32),
            Literal::Int8(_) => Some(SqlType::Int64),
            Literal::Unknown(_) => None,
        }
    }

    fn class(&self) -> char {
        match self {
            Literal::Int4(_) => 'i',
            Literal::Int8(_) => 'l',
            Literal::Unknown(_) => 's',
        }
    }
}

impl ParameterizedSql<'_> {
    /// The cache key of such statements.
    pub fn key(&self, context: u64) -> Key {
        Key {
            text: self.text.clone(),
            params: KeyParams::Literals(self.literals.iter().map(Literal::class).collect()),
            context,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Key {
    text: String,
    params: KeyParams,
    /// Hash of the session's names and settings that affect planning.
    context: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum KeyParams {
    /// The class of each literal that was replaced.
    Literals(String),
    Declared(Vec<Option<SqlType>>),
}

impl Key {
    /// The key of a Parse message, unless its text is too long.
    pub fn of_parse(sql: &str, declared: &[Option<SqlType>], context: u64) -> Option<Key> {
        (sql.len() <= TEXT_BYTES_MAX).then(|| Key {
            text: sql.to_owned(),
            params: KeyParams::Declared(declared.to_vec()),
            context,
        })
    }
}

/// Plans that all sessions of a node share. A cached plan must still be validated against the
/// catalog version of the read point.
#[derive(Default)]
pub struct PlanCache {
    plans: RwLock<Plans>,
}

/// Plans for one version of the catalog. Plans for older versions would have to be made again, so
/// they are not kept.
#[derive(Default)]
struct Plans {
    catalog_version: u64,
    by_key: HashMap<Key, Arc<Prepared>>,
}

impl PlanCache {
    pub fn get(&self, key: &Key) -> Option<Arc<Prepared>> {
        self.plans.read().by_key.get(key).cloned()
    }

    pub fn put(&self, key: Key, prepared: Arc<Prepared>) {
        let version = prepared.catalog_version;
        if version == u64::MAX || prepared.compiled.bytes() > PLAN_BYTES_MAX {
            return;
        }
        let mut plans = self.plans.write();
        if version < plans.catalog_version {
            return;
        }
        let mut outdated = HashMap::new();
        if version > plans.catalog_version || plans.by_key.len() >= PLANS_MAX {
            outdated = std::mem::take(&mut plans.by_key);
        }
        plans.catalog_version = version;
        plans.by_key.insert(key, prepared);
        drop(plans);
        // Freeing the plans takes a while: do not hold the lock meanwhile.
        drop(outdated);
    }
}

/// Replaces the literals of a single SELECT, INSERT, UPDATE or DELETE; `None` for any other text.
pub fn lift(sql: &str) -> Option<ParameterizedSql<'_>> {
    if sql.len() > TEXT_BYTES_MAX {
        return None;
    }
    let mut tokens = Tokens::new(sql);
    let first = tokens.next()?;
    if !first.is_any(&["select", "insert", "update", "delete"]) {
        return None;
    }
    let mut lifter = Lifter {
        text: String::with_capacity(sql.len() + 16),
        literals: vec![],
        sql,
        copied: 0,
        insert: first.is("insert"),
        values: false,
        assignments: first.is("update"),
        between: false,
        list: ListPosition::Outside,
    };
    let (mut previous, mut current) = (Token::NONE, first);
    while !current.is_any(&["", ";"]) {
        if current.kind == Kind::OtherConstant || !current.space.trim_ascii().is_empty() {
            return None;
        }
        let next = tokens.next().unwrap_or(Token::NONE);
        lifter.token(&previous, &current, &next);
        (previous, current) = (current, next);
    }
    // A comment or a second statement may follow.
    if !matches!(sql[previous.end()..].trim_ascii(), "" | ";") {
        return None;
    }
    lifter.text.push_str(&sql[lifter.copied..previous.end()]);
    Some(ParameterizedSql {
        text: lifter.text,
        literals: lifter.literals,
    })
}

struct Lifter<'a> {
    text: String,
    literals: Vec<Literal<'a>>,
    sql: &'a str,
    /// Everything before this byte is in `text`.
    copied: usize,
    insert: bool,
    /// Inside the tuples of VALUES.
    values: bool,
    /// Inside SET of an UPDATE. Elsewhere a sum may have to match an index or GROUP BY.
    assignments: bool,
    /// After BETWEEN, up to the token behind its AND.
    between: bool,
    list: ListPosition,
}

/// The position of a token relative to a list of literals with which something is compared.
#[derive(Clone, Copy, PartialEq)]
enum ListPosition {
    Outside,
    /// At IN, at the operator of a row comparison, or at ARRAY after an operator of arrays.
    Before,
    InParentheses,
    /// Strings stay there: as parameters they would not get their type from a cast of the array.
    InBrackets,
}

impl ListPosition {
    fn advance(self, previous: &Token<'_>, current: &Token<'_>) -> ListPosition {
        let begins = current.is("in")
            || previous.is(")") && is_comparison(current)
            || current.is("array") && previous.is_any(&["@>", "&&"]);
        match (self, current.text) {
            _ if begins => ListPosition::Before,
            (ListPosition::Before, "(") => ListPosition::InParentheses,
            (ListPosition::Before, "[") => ListPosition::InBrackets,
            (ListPosition::InParentheses | ListPosition::InBrackets, _) if is_in_list(current) => {
                self
            }
            (_, _) => ListPosition::Outside,
        }
    }
}

fn is_in_list(token: &Token<'_>) -> bool {
    matches!(token.kind, Kind::Number | Kind::String) || token.is_any(&[",", "+", "-"])
}

/// The token behind a literal and what makes one constant with it: the cast of a string, or the numbers
/// that are added to a number. `sql` begins behind the literal.
fn after_constant<'a>(literal: &Token<'_>, sql: &'a str) -> Token<'a> {
    let mut tokens = Tokens::new(sql);
    let mut next = || tokens.next().unwrap_or(Token::NONE);
    loop {
        let token = next();
        let continues = match literal.kind {
            Kind::Number => token.is_any(&["+", "-"]) && next().kind == Kind::Number,
            _ => token.is(":") && next().is(":") && next().is_any(&CAST_TYPES),
        };
        if !continues {
            return token;
        }
    }
}

/// `sql` begins at the opening bracket.
fn is_long_list(sql: &str) -> bool {
    Tokens::new(sql).skip(1).take_while(is_in_list).count() > 2 * LIST_LITERALS_MAX
}

fn is_comparison(token: &Token<'_>) -> bool {
    matches!(token.text, "=" | "<" | ">" | "<=" | ">=" | "<>" | "!=")
}

impl<'a> Lifter<'a> {
    fn token(&mut self, previous: &Token<'a>, current: &Token<'a>, next: &Token<'a>) {
        if self.insert && current.is("values") {
            self.values = true;
        } else if matches!(current.kind, Kind::Word | Kind::QuotedName) {
            self.values = self.values && current.is_any(&["null", "true", "false", "default"]);
        }
        self.assignments = self.assignments && !current.is_any(&["select", "from", "where"]);
        let is_bound = previous.is("between") || self.between && previous.is("and");
        self.between = current.is("between") || self.between && !previous.is("and");
        self.list = self.list.advance(previous, current);
        if self.list == ListPosition::Before && is_long_list(&self.sql[current.end()..]) {
            self.list = ListPosition::Outside;
        }
        let literal = match current.kind {
            // `- 2147483648` is an integer, although the number alone is a bigint.
            Kind::Number => number(current.text).filter(|n| *n != Literal::Int8(1 << 31)),
            Kind::String => plain_string(current.text),
            Kind::Word | Kind::QuotedName | Kind::OtherConstant | Kind::Symbol => None,
        };
        // Without a space, `$1` would continue a word, and a sign may be part of an operator.
        let is_attached = current.space.is_empty()
            && (previous.kind == Kind::Word || previous.is("!=") && current.text.starts_with('-'));
        let Some(literal) = literal.filter(|_| !is_attached) else {
            return;
        };
        let compared = is_comparison(previous)
            || current.kind == Kind::String && previous.is_any(&["like", "@>", "&&", "?"]);
        let next = &match next.is_any(&[":", "+", "-"]) {
            true => after_constant(current, &self.sql[current.end()..]),
            false => *next,
        };
        // A word after the literal must not change its meaning, as in `5 second` or `'x' collate`.
        let ends = matches!(next.text, "" | ";" | ")" | ",") || is_clause_word(next.text);
        let is_between = |open, close| previous.is_any(&[open, ","]) && next.is_any(&[close, ","]);
        let in_tuple = (self.values || self.list == ListPosition::InParentheses)
            && is_between("(", ")")
            || self.list == ListPosition::InBrackets
                && current.kind == Kind::Number
                && is_between("[", "]");
        let is_added =
            self.assignments && current.kind == Kind::Number && matches!(previous.text, "+" | "-");
        if !(in_tuple || (compared || is_bound || is_added) && ends)
            || self.literals.len() >= LITERALS_MAX
        {
            return;
        }
        self.text.push_str(&self.sql[self.copied..current.start]);
        self.literals.push(literal);
        self.text.push('$');
        self.text.push_str(&self.literals.len().to_string());
        self.copied = current.end();
    }
}

fn is_clause_word(word: &str) -> bool {
    [
        "and",
        "or",
        "order",
        "limit",
        "group",
        "where",
        "returning",
        "offset",
        "then",
        "end",
        "else",
        "union",
        "having",
        "as",
    ]
    .iter()
    .any(|w| word.eq_ignore_ascii_case(w))
}

fn number(text: &str) -> Option<Literal<'static>> {
    let value: i64 = text.parse().ok()?;
    Some(i32::try_from(value).map_or(Literal::Int8(value), Literal::Int4))
}

fn plain_string(text: &str) -> Option<Literal<'_>> {
    let inner = text.strip_prefix('\'')?.strip_suffix('\'')?;
    (!inner.contains('\'') && !inner.contains('\\')).then_some(Literal::Unknown(inner))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lifted(sql: &str) -> (String, usize) {
        let l = lift(sql).unwrap();
        (l.text, l.literals.len())
    }

    #[test]
    fn comparisons_and_values_are_lifted() {
        assert_eq!(
            lifted("SELECT v FROM kv WHERE k = 17;"),
            ("SELECT v FROM kv WHERE k = $1".into(), 1)
        );
        assert_eq!(
            lifted("insert into t values (1, 'x'), (-2, null)"),
            ("insert into t values ($1, $2), ($3, null)".into(), 3)
        );
        assert_eq!(
            lifted("update t set v = v + 1 where k = 5 and s >= 'a'"),
            ("update t set v = v + $1 where k = $2 and s >= $3".into(), 3)
        );
        assert_eq!(
            lifted("update t set v = v + -7 where k between 1 and 2 and v = k + 1"),
            (
                "update t set v = v + $1 where k between $2 and $3 and v = k + 1".into(),
                3
            )
        );
    }

    #[test]
    fn patterns_and_contained_values_are_lifted() {
        assert_eq!(
            lifted("select from t where s like 'a%' and j @> '{}' and s like 'b' escape '!'"),
            (
                "select from t where s like $1 and j @> $2 and s like 'b' escape '!'".into(),
                2
            )
        );
    }

    #[test]
    fn casts_and_sums_of_literals_are_lifted() {
        assert_eq!(
            lifted(
                "select from t where d < '2020-01-01'::date and k in (7, 7 + 1, 5) and n = 3 - 1"
            )
            .0,
            "select from t where d < $1::date and k in ($2, $3 + 1, $4) and n = $5 - 1"
        );
    }

    #[test]
    fn compared_lists_rows_and_arrays_are_lifted() {
        assert_eq!(
            lifted("select f(1, 2) where k in (3, 4) and (a, b) > (5, 'x') and c && array[6] and j ? 'y'").0,
            "select f(1, 2) where k in ($1, $2) and (a, b) > ($3, $4) and c && array[$5] and j ? $6"
        );
        let list = |values| format!("select k in ({})", vec!["1"; values].join(", "));
        assert_eq!((lifted(&list(64)).1, lifted(&list(65)).1), (64, 0));
    }

    #[test]
    fn literals_that_decide_types_or_shape_stay() {
        for sql in [
            "select 1",
            "select x from t order by 1 limit 5",
            "select date '2020-01-01'",
            "select x from t where d < '2020-01-01'::timestamp with time zone",
            "select x from t where c = 't'::regclass",
            "select x from t where s = E'a'",
            "select x from t where s = 'it''s'",
            "select x from t where k = 1.5",
            "select x from t where k = -5::int2",
            "select x -5 from t",
            "select x from t where s = 'open",
            "select x from t where s between'a' and'b'",
            "update t set v = 1e-5",
            "select x from t where k in (select 1, 2)",
            "select x from t where a && array['1', '2']::int[]",
            "insert into t select 5, 'a'",
            "select x from t where k = 5 + x",
        ] {
            match lift(sql) {
                Some(l) => assert_eq!((l.text.as_str(), l.literals.len()), (sql, 0)),
                None => assert!(sql.contains("E'")),
            }
        }
    }

    #[test]
    fn anything_but_one_plain_statement_is_left_alone() {
        for sql in [
            "select 1; select 2",
            "begin",
            "select $1",
            "select 1 -- x",
            "select /* x */ 1",
            "select $$a$$",
            "",
        ] {
            assert_eq!(lift(sql), None, "{sql}");
        }
    }

    #[test]
    fn classes_are_part_of_the_key() {
        let small = lift("select a from t where k = 1").unwrap();
        let large = lift("select a from t where k = 10000000000").unwrap();
        assert_eq!(small.text, large.text);
        assert_ne!(small.key(0), large.key(0));
    }

    #[test]
    fn plans_for_an_older_catalog_are_forgotten() {
        let cache = PlanCache::default();
        let key = |sql| lift(sql).unwrap().key(0);
        let put = |sql, catalog_version| {
            let plan = Prepared {
                catalog_version,
                ..Prepared::empty()
            };
            cache.put(key(sql), Arc::new(plan));
        };
        let kept = |sql| cache.get(&key(sql)).is_some();
        put("select a from t", 1);
        put("select b from t", 1);
        assert!(kept("select a from t") && kept("select b from t"));
        put("select c from t", 2);
        assert!(!kept("select a from t") && !kept("select b from t"));
        put("select a from t", 1);
        put("select b from t", u64::MAX);
        assert!(!kept("select a from t") && !kept("select b from t"));
        assert!(kept("select c from t"));
    }
}
