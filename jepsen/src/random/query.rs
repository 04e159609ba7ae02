//! Random queries of the supported surface: joins, derived tables, CTEs, views, subqueries,
//! grouping, window functions, set operations, top-k.

use super::dice::Dice;
use super::expr::{self, Scope, Source};
use super::world::{Column, TYPES, Table, Type};
use super::{join, ordered, recursion, standard, subquery, window};
use crate::access_path::AccessPath;

/// How deep derived tables and CTEs nest.
const NESTING: u32 = 2;
/// How deep one expression nests.
const EXPRESSION_DEPTH: u32 = 3;

/// A query and what is known about its answer.
#[derive(Clone, Debug)]
pub struct Query {
    pub sql: String,
    /// Whether only one order of the rows is correct.
    pub ordered: bool,
    /// The query may fail on some rows.
    pub risky: bool,
    /// How the server finds the rows when the query is asked once.
    pub access: AccessPath,
}

/// A random query over these tables.
pub fn random(tables: &[Table], dice: &mut Dice) -> Query {
    let risky = dice.chance(10);
    let kinds: Vec<Type> = (0..dice.range(1, 5)).map(|_| *dice.pick(&TYPES)).collect();
    let maker = Maker { tables, risky };
    let (sql, ordered) = match dice.range(0, 100) {
        0..12 => {
            let kinds = [&[Type::Int, Type::Int], &kinds[1..]].concat();
            let body = maker.body(&kinds, NESTING - 1, dice);
            let input = format!("{body} {}", order(kinds.len(), dice));
            (ordered::over(&input, dice), true)
        }
        12..20 => (maker.with_unread_column(&kinds, dice), false),
        20..40 => {
            let body = maker.body(&kinds, NESTING, dice);
            (format!("{body} {}", order(kinds.len(), dice)), true)
        }
        _ => (maker.body(&kinds, NESTING, dice), false),
    };
    Query {
        sql,
        ordered,
        risky,
        access: *dice.pick(&AccessPath::ALL),
    }
}

/// A view that can be read like a table, and its query. It has no more rows than a table.
pub fn view(name: String, tables: &[Table], dice: &mut Dice) -> (Table, String) {
    let kinds = [Type::Int, Type::Int, *dice.pick(&TYPES)];
    let maker = Maker {
        tables,
        risky: false,
    };
    let body = if dice.chance(50) {
        let (from, columns) = maker.relation("r0", 0, dice);
        maker.output(&kinds, &from, &maker.scope(columns), dice)
    } else {
        format!("{} order by 2, 1, 3 limit 12", maker.body(&kinds, 0, dice))
    };
    let column = |(name, kind): (&str, Type)| Column {
        name: name.to_owned(),
        kind,
        nullable: true,
    };
    let view = Table {
        name,
        columns: ["k", "a", "b"].into_iter().zip(kinds).map(column).collect(),
        keyed: false,
        has_documents: false,
        is_view: true,
    };
    (view, body)
}

/// A view with the columns of a table and most of its rows, and its query.
pub fn copy(name: String, table: &Table, dice: &mut Dice) -> (Table, String) {
    let filter = dice.pick(&["", " where k % 5 <> 0"]);
    let rows = format!("select {} from {}", table.column_names(), table.name);
    // Each row is in the view once or twice.
    let query = if dice.chance(25) {
        format!("{rows}{filter} union all {rows} where a > 6")
    } else {
        format!("{rows}{filter}")
    };
    let view = Table {
        name,
        keyed: false,
        is_view: true,
        ..table.clone()
    };
    (view, query)
}

/// `x in (select ..)`, `exists (select ..)`, or a comparison with a scalar subquery; none refers to
/// the outer query.
pub fn subquery_condition(scope: &Scope, depth: u32, dice: &mut Dice) -> String {
    let table = dice.pick(scope.tables);
    let inner = Scope {
        columns: columns_of(table, "s"),
        tables: &[],
        risky: false,
    };
    let condition = expr::boolean(&inner, 1, dice);
    let name = &table.name;
    let int = expr::of(Type::Int, scope, depth, dice);
    match dice.range(0, 4) {
        0 => format!(
            "({int} {}in (select s.a from {name} s where {condition}))",
            dice.pick(&["", "not "])
        ),
        1 => format!(
            "({}exists (select 1 from {name} s where {condition}))",
            dice.pick(&["", "not "])
        ),
        2 => format!(
            "({int} {} (select {}(s.a) from {name} s where {condition}))",
            dice.pick(&["<", ">=", "="]),
            dice.pick(&["min", "max"])
        ),
        _ => format!("({int} < (select count(*) from {name} s where {condition}))"),
    }
}

/// ORDER BY all columns, in a random sequence, with LIMIT and OFFSET: the answer is unique up to
/// equal rows.
fn order(columns: usize, dice: &mut Dice) -> String {
    let mut places: Vec<usize> = (1..=columns).collect();
    for i in (1..places.len()).rev() {
        places.swap(i, dice.index(i + 1));
    }
    let keys: Vec<String> = places
        .iter()
        .map(|p| {
            format!(
                "{p}{}",
                dice.pick(&["", " desc", " nulls first", " desc nulls last"])
            )
        })
        .collect();
    let limit = if dice.chance(80) {
        format!(
            " limit {}({})",
            dice.pick(&["", "", "positive"]),
            dice.range(0, 8)
        )
    } else {
        String::new()
    };
    let offset = if dice.chance(30) {
        format!(" offset {}", dice.range(0, 4))
    } else {
        String::new()
    };
    format!("order by {}{limit}{offset}", keys.join(", "))
}

pub fn columns_of(table: &Table, alias: &str) -> Vec<Source> {
    table
        .columns
        .iter()
        .map(|c| Source {
            sql: format!("{alias}.{}", c.name),
            kind: c.kind,
        })
        .collect()
}

struct Maker<'a> {
    tables: &'a [Table],
    risky: bool,
}

impl<'a> Maker<'a> {
    fn scope(&self, columns: Vec<Source>) -> Scope<'a> {
        Scope {
            columns,
            tables: self.tables,
            risky: self.risky,
        }
    }

    /// A query over a derived table with a column that it does not read.
    fn with_unread_column(&self, kinds: &[Type], dice: &mut Dice) -> String {
        let (from, columns) = self.relation("r0", 1, dice);
        let scope = self.scope(columns);
        let unread = subquery::unread(&scope, dice).expect("a relation has an int column");
        let from = format!("(select r0.*, {unread} as unread from {from}) r0");
        if dice.chance(50) {
            self.grouped(kinds, &from, "", &scope, dice)
        } else {
            let items = list(kinds, |k, dice| expr::of(k, &scope, 2, dice), dice);
            format!("select {items} from {from}")
        }
    }

    /// A SELECT or a UNION whose columns are named c1, c2, ... and have these types.
    fn body(&self, kinds: &[Type], nesting: u32, dice: &mut Dice) -> String {
        if dice.chance(15) {
            let all = dice.pick(&["", " all"]);
            return format!(
                "{} union{all} {}",
                self.select(kinds, nesting, dice),
                self.select(kinds, nesting, dice)
            );
        }
        if nesting > 0 && dice.chance(15) {
            return self.with(kinds, nesting, dice);
        }
        self.select(kinds, nesting, dice)
    }

    /// A CTE, which may be recursive, used once or twice.
    fn with(&self, kinds: &[Type], nesting: u32, dice: &mut Dice) -> String {
        let inner: Vec<Type> = [Type::Int]
            .into_iter()
            .chain((0..dice.range(1, 3)).map(|_| *dice.pick(&TYPES)))
            .collect();
        let (definition, inner) = if dice.chance(40) {
            (
                recursion::walk(self.tables, dice),
                recursion::COLUMNS.into(),
            )
        } else {
            (self.body(&inner, nesting - 1, dice), inner)
        };
        let columns = |alias: &str| -> Vec<Source> {
            inner
                .iter()
                .enumerate()
                .map(|(n, k)| Source {
                    sql: format!("{alias}.c{}", n + 1),
                    kind: *k,
                })
                .collect()
        };
        let mut scope = self.scope(columns("x"));
        let mut from = "w x".to_owned();
        if dice.chance(40) {
            from.push_str(&format!(
                " {} w y on x.c1 = y.c1",
                dice.pick(&["join", "left join"])
            ));
            scope.columns.extend(columns("y"));
        }
        format!(
            "with w as ({definition}) {}",
            self.output(kinds, &from, &scope, dice)
        )
    }

    fn select(&self, kinds: &[Type], nesting: u32, dice: &mut Dice) -> String {
        let (from, columns) = self.from(nesting, dice);
        self.output(kinds, &from, &self.scope(columns), dice)
    }

    /// Select list, WHERE, GROUP BY over a FROM clause that is already there.
    fn output(&self, kinds: &[Type], from: &str, scope: &Scope, dice: &mut Dice) -> String {
        let filter = if dice.chance(40) {
            format!(" where {}", expr::boolean(scope, 2, dice))
        } else {
            String::new()
        };
        match dice.range(0, 12) {
            0..4 => self.grouped(kinds, from, &filter, scope, dice),
            10 | 11 => {
                let total = window::total_order(scope, dice);
                let item = |k, dice: &mut Dice| window::of(k, scope, &total, dice);
                let items = list(kinds, item, dice);
                let from = format!("from {from}{filter}");
                if dice.chance(60) {
                    return format!("select {items} {from}");
                }
                let condition = window::condition(scope, &total, dice);
                let columns: Vec<String> = (1..=kinds.len()).map(|n| format!("c{n}")).collect();
                let columns = columns.join(", ");
                standard::either(
                    &format!("select {items} {from} qualify {condition}"),
                    &format!(
                        "select {columns} from (select {items}, {condition} as q {from}) q where q"
                    ),
                )
            }
            4 => format!(
                "select distinct {} from {from}{filter}",
                list(
                    kinds,
                    |k, dice| expr::of(k, scope, EXPRESSION_DEPTH, dice),
                    dice
                )
            ),
            _ => format!(
                "select {} from {from}{filter}",
                list(
                    kinds,
                    |k, dice| expr::of(k, scope, EXPRESSION_DEPTH, dice),
                    dice
                )
            ),
        }
    }

    /// Each output column is a grouping key or an aggregate; sometimes there is no GROUP BY and all
    /// are aggregates.
    fn grouped(
        &self,
        kinds: &[Type],
        from: &str,
        filter: &str,
        scope: &Scope,
        dice: &mut Dice,
    ) -> String {
        let everything = dice.chance(30);
        let mut keys = Vec::new();
        let items = list(
            kinds,
            |kind, dice| {
                if !everything && dice.chance(50) {
                    let key = expr::of(kind, scope, 1, dice);
                    // A literal key would be read as a column number or refused.
                    if key.contains('.')
                        && key.contains(char::is_alphabetic)
                        && !key.contains("select")
                    {
                        keys.push(key.clone());
                        return key;
                    }
                }
                aggregate(kind, scope, dice)
            },
            dice,
        );
        let grouping = if keys.is_empty() {
            String::new()
        } else if dice.chance(20) {
            format!(" group by grouping sets (({}))", keys.join("), ("))
        } else {
            format!(" group by {}", keys.join(", "))
        };
        let having = match dice.range(0, 5) {
            0 => format!(" having count(*) > {}", dice.range(0, 4)),
            1 => format!(" having {} is not null", aggregate(Type::Int, scope, dice)),
            _ => String::new(),
        };
        format!("select {items} from {from}{filter}{grouping}{having}")
    }

    /// One to three relations and the columns they bring.
    fn from(&self, nesting: u32, dice: &mut Dice) -> (String, Vec<Source>) {
        let (mut from, mut columns) = self.relation("r0", nesting, dice);
        for n in 1..*dice.pick(&[1, 1, 2, 2, 2, 3]) {
            let (next, brought) = self.relation(&format!("r{n}"), nesting, dice);
            let ints = |sources: &[Source]| {
                sources
                    .iter()
                    .filter(|s| s.kind == Type::Int)
                    .cloned()
                    .collect::<Vec<_>>()
            };
            let on = if dice.chance(30) {
                join::condition(&columns, &brought, dice)
            } else {
                let (left, right) = (ints(&columns), ints(&brought));
                format!("{} = {}", dice.pick(&left).sql, dice.pick(&right).sql)
            };
            columns.extend(brought);
            let scope = Scope {
                columns: columns.clone(),
                tables: &[],
                risky: false,
            };
            let more = if dice.chance(20) {
                format!(" and {}", expr::boolean(&scope, 1, dice))
            } else {
                String::new()
            };
            from = match dice.range(0, 10) {
                0..4 => format!("{from} join {next} on {on}{more}"),
                4..8 => format!("{from} left join {next} on {on}{more}"),
                8 if n == 1 => format!("{from} cross join {next}"),
                _ => format!("{from} join {next} on {on}"),
            };
        }
        (from, columns)
    }

    /// A table or a derived table. Each has an int column at least.
    fn relation(&self, alias: &str, nesting: u32, dice: &mut Dice) -> (String, Vec<Source>) {
        if dice.chance(5) {
            let columns = ["k", "a"].map(|name| Source {
                sql: format!("{alias}.{name}"),
                kind: Type::Int,
            });
            return (
                format!("near({}) {alias}", dice.range(0, 8)),
                columns.into(),
            );
        }
        if nesting == 0 || dice.chance(80) {
            let table = dice.pick(self.tables);
            return (format!("{} {alias}", table.name), columns_of(table, alias));
        }
        let kinds: Vec<Type> = [Type::Int]
            .into_iter()
            .chain((0..dice.range(0, 3)).map(|_| *dice.pick(&TYPES)))
            .collect();
        let mut body = self.body(&kinds, nesting - 1, dice);
        if dice.chance(20) {
            body = format!("{body} {}", order(kinds.len(), dice));
        }
        let columns = kinds
            .iter()
            .enumerate()
            .map(|(n, k)| Source {
                sql: format!("{alias}.c{}", n + 1),
                kind: *k,
            })
            .collect();
        (format!("({body}) {alias}"), columns)
    }
}

fn list(
    kinds: &[Type],
    mut item: impl FnMut(Type, &mut Dice) -> String,
    dice: &mut Dice,
) -> String {
    let items: Vec<String> = kinds
        .iter()
        .enumerate()
        .map(|(n, k)| format!("{} as c{}", item(*k, dice), n + 1))
        .collect();
    items.join(", ")
}

/// An aggregate whose result has this type, by a cast where sums widen.
fn aggregate(kind: Type, scope: &Scope, dice: &mut Dice) -> String {
    let argument = |k: Type, dice: &mut Dice| expr::of(k, scope, 1, dice);
    match kind {
        // Over the groups.
        Type::Big if dice.chance(15) => {
            let by = format!(
                "{}({})",
                dice.pick(&["min", "max"]),
                argument(Type::Int, dice)
            );
            format!("rank() over (order by {by})")
        }
        Type::Numeric if dice.chance(10) => {
            format!("sum(count({})) over ()", argument(Type::Int, dice))
        }
        // Only for types whose equal values look the same, so that it does not matter which is
        // chosen.
        Type::Int | Type::Big | Type::Date | Type::Timestamp if dice.chance(25) => {
            let (x, key) = (argument(kind, dice), argument(Type::Int, dice));
            let direction = dice.pick(&["", " desc"]);
            match dice.range(0, 4) {
                3 => {
                    let name = if direction.is_empty() {
                        "min_by"
                    } else {
                        "max_by"
                    };
                    let all = format!("array_agg({x} order by {key}{direction}, {x}{direction})");
                    let first = format!("({all} filter (where ({key}) is not null))[1]");
                    standard::either(&format!("{name}({x}, {key})"), &first)
                }
                0 => format!("mode() within group (order by {x}{direction})"),
                1 => {
                    let fraction = dice.pick(&["0", "0.3", "0.5", "1"]);
                    format!("percentile_disc({fraction}) within group (order by {x}{direction})")
                }
                _ => {
                    let place = dice.range(1, 4);
                    format!("(array_agg({x} order by {key}{direction}, {x}))[{place}]")
                }
            }
        }
        Type::Int if dice.chance(10) => {
            let name = dice.pick(&["bit_and", "bit_or", "bit_xor"]);
            format!("{name}({})", argument(Type::Int, dice))
        }
        Type::Big if dice.chance(15) => {
            let of = *dice.pick(&[Type::Int, Type::Numeric, Type::Double, Type::Interval]);
            format!("count(distinct {})", argument(of, dice))
        }
        // PostgreSQL rounds after each value, which changes no sum of quarters.
        Type::Double if dice.chance(50) => {
            let x = format!("({})::float8 / 4", argument(Type::Int, dice));
            match dice.range(0, 3) {
                0 => format!("percentile_cont(0.25) within group (order by {x})"),
                _ => format!("{}({x})", dice.pick(&["sum", "avg"])),
            }
        }
        Type::Interval if dice.chance(50) => format!("sum({})", argument(kind, dice)),
        Type::Int => match dice.range(0, 3) {
            0 => format!("count({})::int", argument(*dice.pick(&TYPES), dice)),
            _ => format!(
                "{}({})",
                dice.pick(&["min", "max"]),
                argument(Type::Int, dice)
            ),
        },
        Type::Big => match dice.range(0, 3) {
            0 => "count(*)".to_owned(),
            1 => format!("sum({})", argument(Type::Int, dice)),
            _ => format!(
                "{}({})",
                dice.pick(&["min", "max"]),
                argument(Type::Big, dice)
            ),
        },
        Type::Numeric => match dice.range(0, 4) {
            0 => format!("avg({})", argument(Type::Int, dice)),
            1 => format!("avg({})", argument(Type::Numeric, dice)),
            2 => format!(
                "sum({})",
                argument(*dice.pick(&[Type::Numeric, Type::Big]), dice)
            ),
            _ => format!(
                "{}({})",
                dice.pick(&["min", "max"]),
                argument(Type::Numeric, dice)
            ),
        },
        Type::Text if dice.chance(30) => {
            let x = argument(Type::Text, dice);
            match dice.range(0, 3) {
                // Constants alone have no type in PostgreSQL.
                0 if !x.starts_with('\'') => format!("string_agg(distinct {x}, ',' order by {x})"),
                1 if !x.starts_with('\'') => format!("array_agg({x} order by {x} desc)::text"),
                _ => {
                    let y = argument(Type::Int, dice);
                    format!("array_agg(array[{y}, {y} + 1] order by {y})::text")
                }
            }
        }
        Type::Text
        | Type::Date
        | Type::Timestamp
        | Type::Real
        | Type::Double
        | Type::Char
        | Type::Time
        | Type::Interval => {
            format!("{}({})", dice.pick(&["min", "max"]), argument(kind, dice))
        }
        Type::Bool => format!("(count({}) > 1)", argument(*dice.pick(&TYPES), dice)),
    }
}
