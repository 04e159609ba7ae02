//! The queries. Each is built around one random order and its customer, so that it finds rows and
//! its bounds lie on or beside existing values. Each has exactly one right answer: the order before
//! a LIMIT is total.

use super::data::{Dataset, Row, Value};
use super::schema::{Table, view_definitions};
use crate::random::dice::Dice;

type Generator = fn(&mut QueryBuilder) -> String;

/// The kinds that the report distinguishes.
const KINDS: [(&str, Generator); 13] = [
    ("point", point),
    ("range", range),
    ("page", page),
    ("min or max", extreme),
    ("join by key", join),
    ("IN list", list),
    ("keys from a subquery", subquery),
    ("partial index", partial_index),
    ("expression index", expression_index),
    ("GIN index", gin_index),
    ("NOT EXISTS", not_exists),
    ("view over a table", view_over_table),
    ("view over a join", view_over_join),
];

pub fn kind_names() -> [&'static str; KINDS.len()] {
    KINDS.map(|(name, _)| name)
}

pub struct Query {
    pub kind: &'static str,
    pub text: String,
    pub searches: Vec<Search>,
}

/// A place in an index at which a query reads.
pub struct Search {
    pub table: Table,
    pub column: &'static str,
    pub value: Value,
    /// Tells rows with the same value apart.
    pub id: i64,
}

impl Query {
    pub fn draw(data: &Dataset, dice: &mut Dice) -> Query {
        let (kind, generator) = *dice.pick(&KINDS);
        let order = dice.pick(data.rows(Table::Orders));
        let customers = data.sorted(Table::Customers, "id");
        let mut builder = QueryBuilder {
            order,
            customer: customers.beside(order.get("customer"), 0, 0),
            dice,
            searches: Vec::new(),
        };
        Query {
            kind,
            text: generator(&mut builder),
            searches: builder.searches,
        }
    }

    /// Whether the order of the rows is part of the answer.
    pub fn is_ordered(&self) -> bool {
        self.text.contains("order by")
    }

    /// Whether the query, or a view that it reads, names this column.
    pub fn uses(&self, table: Table, column: &str) -> bool {
        let names = [column, "*"].map(|column| format!("{}.{column}", table.alias()));
        let mut texts = view_definitions(&self.text)
            .map(|view| view as &str)
            .chain([&*self.text]);
        texts.any(|text| names.iter().any(|name| text.contains(name)))
    }
}

struct QueryBuilder<'a> {
    order: &'a Row,
    customer: &'a Row,
    dice: &'a mut Dice,
    searches: Vec<Search>,
}

impl QueryBuilder<'_> {
    /// Notes that the query reads at this value of the order, and returns the value.
    fn at_order(&mut self, column: &'static str) -> Value {
        self.search(
            Table::Orders,
            column,
            self.order.get(column),
            self.order.id(),
        )
    }

    /// The same for the customer.
    fn at_customer(&mut self, column: &'static str) -> Value {
        let (value, id) = (self.customer.get(column), self.customer.id());
        self.search(Table::Customers, column, value, id)
    }

    /// Notes that the query looks for the refunds of the order.
    fn at_refunds(&mut self) {
        self.search(Table::Refunds, "order_id", self.order.get("id"), 0);
    }

    fn search(&mut self, table: Table, column: &'static str, value: &Value, id: i64) -> Value {
        self.searches.push(Search {
            table,
            column,
            value: value.clone(),
            id,
        });
        value.clone()
    }

    /// A short range around the order's value of an integer column.
    fn range(&mut self, alias: &str, column: &'static str) -> String {
        self.at_order(column);
        let middle = self.order.integer(column);
        let low = middle - self.dice.range(0, 8);
        let high = middle + self.dice.range(0, 8);
        let (above, under) = (self.pick([">", ">="]), self.pick(["<", "<="]));
        format!("{alias}.{column} {above} {low} and {alias}.{column} {under} {high}")
    }

    fn order_columns(&mut self) -> &'static str {
        self.pick([
            "o.id",
            "o.amount",
            "o.id, o.status",
            "o.placed, o.shipped",
            "o.id, o.amount, o.tags",
            "o.*",
        ])
    }

    /// Nothing, or a further condition on the orders that about half of them meet.
    fn order_filter(&mut self) -> String {
        let (status, amount) = (self.order.get("status"), self.order.get("amount"));
        match self.dice.range(0, 14) {
            0 => format!(" and o.status = {status}"),
            1 => " and o.status <> 'sent'".to_owned(),
            2 => " and o.status in ('open', 'paid')".to_owned(),
            3 => format!(
                " and o.amount {} {amount}",
                self.pick(["<", "<=", ">", ">="])
            ),
            4 => format!(" and o.shipped is {}", self.pick(["null", "not null"])),
            5 => format!(" and (o.shipped is null or o.amount > {amount})"),
            6 => " and o.status like '%e%'".to_owned(),
            _ => String::new(),
        }
    }

    fn customer_filter(&mut self) -> &'static str {
        self.pick(["", " and c.deleted is null"])
    }

    fn pick<T, const N: usize>(&mut self, choices: [T; N]) -> T {
        let mut choices = Vec::from(choices);
        choices.swap_remove(self.dice.index(N))
    }

    /// A query of the orders that meet a condition, and perhaps a further one.
    fn orders_where(&mut self, condition: &str) -> String {
        let (columns, filter) = (self.order_columns(), self.order_filter());
        format!("select {columns} from orders o where {condition}{filter}")
    }

    fn limit(&mut self, keys: &[&str], direction: &str) -> String {
        let keys = Vec::from_iter(keys.iter().map(|key| format!("{key}{direction}")));
        let (count, offset) = (self.dice.range(1, 8), self.pick(["", "", " offset 2"]));
        format!(" order by {} limit {count}{offset}", keys.join(", "))
    }
}

fn point(q: &mut QueryBuilder) -> String {
    let column = q.pick(["id", "customer", "placed"]);
    q.at_order(column);
    // The next value often has no row.
    let key = q.order.integer(column) + i64::from(q.dice.chance(25));
    q.orders_where(&format!("o.{column} = {key}"))
}

fn range(q: &mut QueryBuilder) -> String {
    let column = q.pick(["id", "placed"]);
    let range = q.range("o", column);
    if q.dice.chance(70) {
        return q.orders_where(&range);
    }
    let (aggregate, filter) = (q.pick(["count(*)", "sum(o.amount)"]), q.order_filter());
    format!("select {aggregate} from orders o where {range}{filter}")
}

fn page(q: &mut QueryBuilder) -> String {
    let (after, direction) = q.pick([(">", ""), (">=", ""), ("<", " desc"), ("<=", " desc")]);
    let (by_id, by_time): (&[&str], &[&str]) = (&["o.id"], &["o.placed", "o.id"]);
    let (condition, keys) = match q.dice.range(0, 4) {
        0 => (format!("o.id {after} {}", q.at_order("id")), by_id),
        1 => (
            format!("o.placed {after} {}", q.at_order("placed")),
            by_time,
        ),
        2 => {
            let (placed, id) = (q.at_order("placed"), q.order.id());
            (
                format!("(o.placed, o.id) {after} ({placed}, {id})"),
                by_time,
            )
        }
        _ => (format!("o.customer = {}", q.at_order("customer")), by_time),
    };
    q.orders_where(&condition) + &q.limit(keys, direction)
}

fn extreme(q: &mut QueryBuilder) -> String {
    let (function, bound, end) = q.pick([("min", ">=", i32::MIN), ("max", "<=", i32::MAX)]);
    let column = q.pick(["id", "placed"]);
    let condition = match q.dice.range(0, 3) {
        0 => {
            q.search(Table::Orders, column, &Value::Integer(end.into()), 0);
            return format!("select {function}(o.{column}) from orders o");
        }
        1 => format!("o.{column} {bound} {}", q.at_order(column)),
        _ => format!("o.customer = {}", q.at_order("customer")),
    };
    let filter = q.order_filter();
    format!("select {function}(o.{column}) from orders o where {condition}{filter}")
}

fn join(q: &mut QueryBuilder) -> String {
    let (columns, join) = (q.order_columns(), q.pick(["join", "join", "left join"]));
    let (of_order, of_customer) = (q.order_filter(), q.customer_filter());
    let customer = q.at_customer("id");
    if q.dice.chance(40) {
        q.at_order("customer");
        return format!(
            "select c.name, {columns} from customers c \
             {join} orders o on o.customer = c.id{of_order} where c.id = {customer}{of_customer}"
        );
    }
    let condition = if q.dice.chance(50) {
        format!("o.id = {}", q.at_order("id"))
    } else {
        q.range("o", "placed")
    };
    format!(
        "select c.name, {columns} from orders o \
         {join} customers c on c.id = o.customer{of_customer} where {condition}{of_order}"
    )
}

fn list(q: &mut QueryBuilder) -> String {
    let column = q.pick(["id", "customer", "placed"]);
    let mut keys = vec![q.at_order(column).to_string()];
    for _ in 0..q.dice.range(1, 6) {
        let spread = q.pick([6, 200]);
        keys.push((q.order.integer(column) + q.dice.range(-spread, spread)).to_string());
    }
    let (open, close) = q.pick([("in (", ")"), ("= any (array[", "])")]);
    q.orders_where(&format!("o.{column} {open}{}{close}", keys.join(", ")))
}

fn subquery(q: &mut QueryBuilder) -> String {
    if q.dice.chance(40) {
        q.at_customer("id");
        let (id, operator) = (q.at_order("id"), q.pick(["=", "in"]));
        return format!(
            "select c.name from customers c \
             where c.id {operator} (select o.customer from orders o where o.id = {id})"
        );
    }
    q.at_order("customer");
    let (region, filter) = (q.at_customer("region"), q.customer_filter());
    let (open, close) = q.pick([("in (", ")"), ("= any (array(", "))")]);
    q.orders_where(&format!(
        "o.customer {open}select c.id from customers c where c.region = {region}{filter}{close}"
    ))
}

fn partial_index(q: &mut QueryBuilder) -> String {
    if q.dice.chance(60) {
        let range = q.range("o", "amount");
        return q.orders_where(&format!("o.status = 'open' and {range}"));
    }
    let (amount, columns) = (q.at_order("amount"), q.order_columns());
    let limit = q.limit(&["o.amount", "o.id"], "");
    format!(
        "select {columns} from orders o where o.status = 'open' and o.amount >= {amount}{limit}"
    )
}

fn expression_index(q: &mut QueryBuilder) -> String {
    if q.dice.chance(50) {
        let details = q.at_order("details");
        return q.orders_where(&format!(
            "o.details ->> 'code' = {details}::jsonb ->> 'code'"
        ));
    }
    let (email, filter) = (q.at_customer("email"), q.customer_filter());
    format!("select c.id, c.name from customers c where lower(c.email) = lower({email}){filter}")
}

fn gin_index(q: &mut QueryBuilder) -> String {
    let (column, operator) = q.pick([("tags", "@>"), ("tags", "&&"), ("details", "@>")]);
    let value = q.at_order(column);
    q.orders_where(&format!("o.{column} {operator} {value}"))
}

fn not_exists(q: &mut QueryBuilder) -> String {
    q.at_refunds();
    let column = q.pick(["id", "customer"]);
    let (key, filter) = (q.at_order(column), q.pick(["", " and r.amount > 30"]));
    q.orders_where(&format!(
        "o.{column} = {key} and not exists (select from refunds r where r.order_id = o.id{filter})"
    ))
}

fn view_over_table(q: &mut QueryBuilder) -> String {
    if q.dice.chance(40) {
        let range = q.range("v", "placed");
        return format!("select v.id, v.amount from open_orders v where {range}");
    }
    let (customer, column) = (q.at_order("customer"), q.pick(["orders", "total"]));
    format!("select v.{column} from customer_totals v where v.customer = {customer}")
}

fn view_over_join(q: &mut QueryBuilder) -> String {
    if q.dice.chance(50) {
        q.at_customer("id");
        let id = q.at_order("id");
        return format!("select v.amount, v.name from named_orders v where v.id = {id}");
    }
    q.at_order("customer");
    let region = q.at_customer("region");
    format!("select v.total from region_totals v where v.region = {region}")
}
