//! The tables, their rows, their indexes and the views. The rows come from formulas, so a short
//! script repeats them.

use crate::random::dice::Dice;

/// Names, keys and queries.
const VIEWS: [(&str, &str, &str); 4] = [
    (
        "customer_totals",
        "customer",
        "select o.customer, count(*) as orders, sum(o.amount) as total from orders o group by 1",
    ),
    (
        "open_orders",
        "placed",
        "select o.id, o.placed, o.amount from orders o where o.status = 'open'",
    ),
    (
        "named_orders",
        "id",
        "select o.id, o.amount, c.name from orders o join customers c on c.id = o.customer",
    ),
    (
        "region_totals",
        "region",
        "select c.region, sum(o.amount) as total \
         from orders o join customers c on c.id = o.customer group by 1",
    ),
];

/// A prime that is larger than any table.
const MODULUS: i64 = 1_000_003;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    Clusterd,
    /// PostgreSQL does not maintain materialized views, so it gets plain ones.
    Postgres,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    Customers,
    Orders,
    Refunds,
}

impl Table {
    pub const ALL: [Table; 3] = [Table::Customers, Table::Orders, Table::Refunds];

    pub fn name(self) -> &'static str {
        match self {
            Table::Customers => "customers",
            Table::Orders => "orders",
            Table::Refunds => "refunds",
        }
    }

    /// All queries and views call a table by its first letter.
    pub fn alias(self) -> &'static str {
        &self.name()[..1]
    }

    /// No query names `note`, so only `*` leaves no column unused.
    pub fn columns(self) -> &'static [&'static str] {
        match self {
            Table::Customers => &["id", "email", "name", "region", "deleted", "note"],
            Table::Orders => &[
                "id", "customer", "placed", "status", "amount", "shipped", "tags", "details",
                "note",
            ],
            Table::Refunds => &["id", "order_id", "amount", "note"],
        }
    }
}

/// The definitions of the views that a query names.
pub fn view_definitions(query: &str) -> impl Iterator<Item = &'static str> {
    let named = VIEWS.iter().filter(|(name, ..)| query.contains(name));
    named.map(|(.., definition)| *definition)
}

/// The statements that create the tables with their rows and indexes.
pub struct Schema(Vec<String>);

impl Schema {
    /// All ids are even, so that there is room for a new row beside each one.
    pub fn draw(seed: u64, orders: i64) -> Schema {
        let mut dice = Dice::new(seed);
        let by_customer = *dice.pick(&["customer", "customer, placed", "customer, placed desc"]);
        let by_time = *dice.pick(&["placed", "placed, id", "placed desc, id desc"]);
        let operator_class = *dice.pick(&["", " jsonb_path_ops"]);
        let (customers, refunds) = (orders / 10, orders / 3);
        let mut below = |limit: i64| {
            let factor = dice.range(1000, MODULUS);
            format!("(x::bigint * x % {MODULUS} * {factor} % {MODULUS} % {limit})::int")
        };
        let tables = [
            "create table customers (id int primary key, email text, name text, region int, \
             deleted int, note text)",
            "create table orders (id int primary key, customer int, placed int, status text, \
             amount int, shipped int, tags int[], details jsonb, note text)",
            "create table refunds (id int primary key, order_id int, amount int, note text)",
            "create table marks (id int primary key, count int)",
            "insert into marks values (1, 0)",
        ];
        let rows_and_indexes = [
            format!(
                "insert into customers select 2 * x, 'User' || {} || '@example.com', 'name ' || x, \
                 {}, case when {} = 0 then x end, 'note ' || x \
                 from generate_series(1, {customers}) x",
                below(MODULUS),
                below(customers / 4),
                below(5),
            ),
            format!(
                "insert into orders select 2 * x, 2 + 2 * {}, {}, \
                 (array['open', 'paid', 'sent'])[1 + {}], {}, case when {} = 0 then x end, \
                 array[{}, {}], jsonb_build_object('code', 'c' || {}), 'note ' || x \
                 from generate_series(1, {orders}) x",
                below(customers),
                below(orders),
                below(3),
                below(orders / 2),
                below(2),
                below(orders / 2),
                below(orders / 2),
                below(orders / 4),
            ),
            format!(
                "insert into refunds select 2 * x, 2 + 2 * {}, {}, 'note ' || x \
                 from generate_series(1, {refunds}) x",
                below(orders),
                below(100),
            ),
            "create index on customers (region)".to_owned(),
            "create index on customers (lower(email))".to_owned(),
            format!("create index on orders ({by_customer})"),
            format!("create index on orders ({by_time})"),
            "create index on orders (amount) where status = 'open'".to_owned(),
            "create index on orders ((details ->> 'code'))".to_owned(),
            "create index on orders using gin (tags)".to_owned(),
            format!("create index on orders using gin (details{operator_class})"),
            "create index on refunds (order_id)".to_owned(),
        ];
        let tables = tables.into_iter().map(str::to_owned);
        Schema(tables.chain(rows_and_indexes).collect())
    }

    pub fn statements(&self, dialect: Dialect) -> Vec<String> {
        let mut statements = self.0.clone();
        for (name, key, query) in VIEWS {
            match dialect {
                Dialect::Clusterd => statements.extend([
                    format!("create materialized view {name} as {query}"),
                    format!("create index on {name} ({key})"),
                ]),
                Dialect::Postgres => statements.push(format!("create view {name} as {query}")),
            }
        }
        statements
    }

    pub fn script(&self, dialect: Dialect) -> String {
        self.statements(dialect).join(";\n") + ";"
    }
}
