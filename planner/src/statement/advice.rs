//! Proposes materialized views for the aggregations of a query, by editing its text.
//!
//! ```text
//! SELECT status, avg(amount) FROM orders         SELECT customer, date_trunc('day', at), status,
//! WHERE customer = $1 AND at >= $2        ->       sum(amount), count(amount), count(*)
//! GROUP BY 1 ORDER BY 2 LIMIT 5                  FROM orders GROUP BY 1, 2, 3
//! ```
//!
//! Expressions that are compared with parameters, constants or outer columns become group keys,
//! equalities first. The planner tells these apart: an expression belongs to the SELECT if it can be
//! planned with its FROM clause, and not without. A proposal is only a guess, which the caller has to
//! check with the matcher.

mod clauses;

use crate::params::ParamTypes;
use crate::plans::{Plan, QueryPlan, SelectPlan};
use crate::query::{QueryContext, root_relation};
use crate::session::SessionView;
use crate::statement::ddl::view::independent_text;
use crate::statement::definition::stored::plan_query;
use crate::statement::plan_statement;
use clauses::{Aggregate, Comparison, Select, Text};
use plan::Mir;
use repr::SqlType;
use syntax::name::quote;
use syntax::scan::{Token, Tokens};

/// The SELECTs of one statement that get proposals, and the keys and conditions of each.
const SELECTS_MAX: usize = 16;
const PARTS_MAX: usize = 64;
/// Leaves room for a number within the 63 bytes of a name.
const NAME_BYTES_MAX: usize = 56;

/// A view that may serve one SELECT of a query.
pub struct Proposal {
    pub create_sql: String,
    pub definition: Mir,
    /// For the first rows of the view's input: their number, that of their groups, and that of the
    /// groups with one row.
    pub sample: SelectPlan,
}

/// Whether a text may be worth [`proposals`]. This is far cheaper than parsing it.
pub fn may_aggregate(sql: &str) -> bool {
    let tokens = Vec::from_iter(Tokens::new(sql));
    let is_call = |pair: &[Token<'_>]| clauses::is_aggregate_name(&pair[0]) && pair[1].is("(");
    tokens.windows(2).any(is_call) || tokens.iter().any(|of| of.is_any(&["group", "distinct"]))
}

/// For each aggregating SELECT in the text, its proposals. The one that serves most values of the
/// query's constants is the first. A sample has at most `sampled_rows`.
pub fn proposals(session: &SessionView<'_>, sql: &str, sampled_rows: u64) -> Vec<Vec<Proposal>> {
    let tokens = Vec::from_iter(Tokens::new(sql));
    let of_select = |select: Select<'_>| {
        let advisor = Advisor {
            session,
            from: select.from.to_string(),
        };
        let mut drafts = Vec::from_iter(
            [false, true]
                .into_iter()
                .filter_map(|keeps_constants| advisor.draft(&select, keeps_constants)),
        );
        drafts.dedup();
        Vec::from_iter(
            drafts
                .iter()
                .filter_map(|of| advisor.proposal(of, sampled_rows)),
        )
    };
    let selects = Select::all(&tokens).filter(Select::aggregates_rows);
    selects.take(SELECTS_MAX).map(of_select).collect()
}

/// The parts of a view's query. Each column is an expression with a name.
#[derive(Default, PartialEq)]
struct Draft {
    keys: Vec<(String, String)>,
    aggregates: Vec<(String, String)>,
    conditions: Vec<String>,
}

impl Draft {
    fn add_key(&mut self, key: String, name: String) {
        if self.keys.iter().all(|(known, _)| *known != key) {
            self.keys.push((key, self.unused(name)));
        }
    }

    fn add_aggregate(&mut self, call: String, name: String) {
        if (self.aggregates.iter()).all(|(known, _)| *known != call) {
            self.aggregates.push((call, self.unused(name)));
        }
    }

    fn unused(&self, name: String) -> String {
        let columns = self.keys.iter().chain(&self.aggregates);
        first_free(name, |name| columns.clone().any(|(_, used)| used == name))
    }
}

fn first_free(mut name: String, is_used: impl Fn(&str) -> bool) -> String {
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    let numbered = (2..).map(|number| format!("{name}_{number}"));
    let mut names = std::iter::once(name.clone()).chain(numbered);
    names
        .find(|name| !is_used(name))
        .expect("numbers do not end")
}

/// Makes the proposals for one SELECT.
struct Advisor<'a> {
    session: &'a SessionView<'a>,
    from: String,
}

impl Advisor<'_> {
    fn plan(&self, sql: &str) -> Option<SelectPlan> {
        let [parsed] = &syntax::parse::parse(sql).ok()?[..] else {
            return None;
        };
        let mut none = ParamTypes::forbidden();
        match plan_statement(self.session, &parsed.statement, &parsed.clauses, &mut none).ok()? {
            Plan::Query(QueryPlan::Select(select)) if select.effects.is_empty() => Some(select),
            _ => None,
        }
    }

    /// The type of an expression that reads the SELECT's own relations, and nothing else.
    fn own_type(&self, e: Text<'_>) -> Option<SqlType> {
        let mut planned = self.plan(&format!("SELECT ({e}) FROM {}", self.from))?;
        let ty = planned.desc.types.pop()?.ty;
        self.plan(&format!("SELECT ({e})")).is_none().then_some(ty)
    }

    /// With `keeps_constants`, only the conditions on parameters and outer columns become keys.
    fn draft(&self, select: &Select<'_>, keeps_constants: bool) -> Option<Draft> {
        let (mut draft, mut ranges) = (Draft::default(), vec![]);
        let (conjuncts, keys) = (select.conjuncts(), select.group_keys());
        if conjuncts.len() + keys.len() + select.items.len() > PARTS_MAX {
            return None;
        }
        for conjunct in conjuncts {
            let is_own = self.own_type(conjunct).is_some();
            let operand = Comparison::of(conjunct).and_then(|of| {
                match (self.own_type(of.left), self.own_type(of.right)) {
                    (Some(ty), None) => Some((of.left, ty, of.is_equality)),
                    (None, Some(ty)) => Some((of.right, ty, of.is_equality)),
                    _ => None,
                }
            });
            match operand {
                // The next query will have another range of time.
                Some((key, SqlType::Timestamp(_) | SqlType::TimestampTz(_), false)) => {
                    let name = format!("{}_day", key.name());
                    ranges.push((format!("date_trunc('day', {key})"), name));
                }
                _ if is_own && (keeps_constants || operand.is_none()) => {
                    draft.conditions.push(format!("({conjunct})"));
                }
                Some((key, _, true)) => draft.add_key(key.to_string(), key.name()),
                Some((key, ..)) => ranges.push((key.to_string(), key.name())),
                None => return None,
            }
        }
        (ranges.into_iter()).for_each(|(key, name)| draft.add_key(key, name));
        for key in keys {
            let is_column = key.position().is_none() && self.own_type(key).is_some();
            let (key, name) = match select.item_of(key).filter(|_| !is_column) {
                Some(item) => (item.value, item.name()),
                None => (key, key.name()),
            };
            draft.add_key(key.to_string(), name);
        }
        // Such a column depends on a primary key in GROUP BY.
        let columns = select.items.iter().map(|item| item.value);
        for column in columns.filter(|of| of.is_column() && self.own_type(*of).is_some()) {
            draft.add_key(column.to_string(), column.name());
        }
        for table in select
            .items
            .iter()
            .filter_map(|item| item.value.table_of_star())
        {
            let all = self.plan(&format!("SELECT {table}.* FROM {}", self.from))?;
            for name in all.desc.names {
                draft.add_key(format!("{table}.{}", quote(&name)), name);
            }
        }
        for aggregate in select.aggregates() {
            let Aggregate { function, rest, .. } = &aggregate;
            let parts = match function.as_str() {
                "avg" => &["sum", "count"][..],
                own => &[own],
            };
            for part in parts {
                draft.add_aggregate(format!("{part}{rest}"), aggregate.name(part));
            }
        }
        draft.add_aggregate("count(*)".to_owned(), "count".to_owned());
        Some(draft)
    }

    fn proposal(&self, draft: &Draft, sampled_rows: u64) -> Option<Proposal> {
        let list = |columns: &mut dyn Iterator<Item = &(String, String)>| {
            let columns = columns.map(|(e, name)| format!("{e} AS {}", quote(name)));
            Vec::from_iter(columns).join(", ")
        };
        let mut rows = format!("FROM {}", self.from);
        if !draft.conditions.is_empty() {
            rows += &format!("\nWHERE {}", draft.conditions.join(" AND "));
        }
        let positions = Vec::from_iter((1..=draft.keys.len()).map(|at| at.to_string()));
        let group_by = match positions.is_empty() {
            true => String::new(),
            false => format!("\nGROUP BY {}", positions.join(", ")),
        };
        let columns = list(&mut draft.keys.iter().chain(&draft.aggregates));
        let query = format!("SELECT {columns}\n{rows}{group_by}");

        // The text must mean the same under any search path.
        let (catalog, (tree, clauses)) = (
            self.session.catalog,
            syntax::parse::parse_query(&query).ok()?,
        );
        let planner = QueryContext::of_definition(self.session)
            .with_clauses(clauses)
            .with_reader(None);
        planner.inlining.is_maintained.set(true);
        root_relation(&planner, &tree)
            .ok()
            .filter(|_| !planner.is_random())?;
        let query = independent_text(&query, 1, &planner).ok()?;
        let definition = plan_query(catalog, self.session.database, &query).ok()?;

        let inputs = definition
            .depends_on()
            .into_iter()
            .map(|id| catalog.item(id));
        let table = inputs.collect::<Option<Vec<_>>>()?.pop()?;
        let schema = catalog
            .schemas
            .get(&table.schema)
            .filter(|of| !of.is_temporary())?;
        let name = match &draft.keys[..] {
            [] => format!("{}_totals", table.name),
            keys => {
                let names = Vec::from_iter(keys.iter().map(|(_, name)| name.as_str()));
                format!("{}_by_{}", table.name, names.join("_"))
            }
        };
        let name = first_free(name, |name| catalog.item_by_name(schema.id, name).is_some());
        let name = format!("{}.{}", quote(&schema.name), quote(&name));

        let keys = Vec::from_iter(
            (draft.keys.iter().zip(1..)).map(|((e, _), at)| format!("{e} AS k{at}")),
        );
        let names = String::from_iter((1..=keys.len()).map(|at| format!("k{at}, ")));
        let sample = self.plan(&format!(
            "SELECT sum(n)::int8, count(*), count(*) FILTER (WHERE n = 1) FROM (SELECT {names}count(*) AS n \
             FROM (SELECT {} {rows} LIMIT {sampled_rows}) AS sample{group_by}) AS grouped",
            keys.join(", ")
        ))?;
        Some(Proposal {
            create_sql: format!("CREATE MATERIALIZED VIEW {name} AS\n{query}"),
            definition,
            sample,
        })
    }
}
