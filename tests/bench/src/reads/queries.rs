//! The queries. Each stands for its kind, and has only one right answer and order.

use super::literals::Literals;

pub struct Query {
    name: &'static str,
    /// Has the placeholders of [`Literals::fill_in`].
    text: &'static str,
    needs_more_rows_of_more_data: bool,
    /// The blocks on disk that have the index entries and rows which decide the answer.
    blocks: u32,
}

impl Query {
    /// A query that needs the same number of rows at every size of the data.
    const fn bounded(name: &'static str, text: &'static str) -> Query {
        Query {
            name,
            text,
            needs_more_rows_of_more_data: false,
            blocks: 2,
        }
    }

    const fn growing(name: &'static str, text: &'static str) -> Query {
        Query {
            needs_more_rows_of_more_data: true,
            ..Query::bounded(name, text)
        }
    }

    /// For a query whose rows lie in more places than one block of an index and one of its table.
    const fn in_blocks(self, blocks: u32) -> Query {
        Query { blocks, ..self }
    }

    pub fn blocks(&self) -> u32 {
        self.blocks
    }

    pub fn name(&self) -> &'static str {
        self.name
    }

    pub fn text(&self, literals: &Literals) -> String {
        literals.fill_in(self.text)
    }

    pub fn needs_more_rows_of_more_data(&self) -> bool {
        self.needs_more_rows_of_more_data
    }
}

pub const QUERIES: &[Query] = &[
    Query::bounded("view: key", "select * from spend where customer = :key"),
    Query::bounded(
        "view: top ten",
        "select total from spend order by total desc limit 10",
    ),
    Query::bounded("view: max", "select max(at) from wide"),
    Query::bounded(
        "view: next page",
        "select * from wide where id > :key order by id limit 20",
    ),
    Query::bounded(
        "view: range of time",
        "select id from wide where at between ':hour:00' and ':hour:30' order by 1",
    ),
    Query::bounded(
        "view: prefix of an index",
        "select id from wide where customer = :key order by at desc limit 3",
    ),
    Query::growing(
        "view: prefix of a text",
        "select id from wide where name like 'n:hex%' order by 1",
    ),
    Query::bounded(
        "view joins table by key",
        "select c.name, s.total from customers c join spend s on s.customer = c.id where c.id = \
         :key",
    ),
    Query::bounded(
        "table page joins view",
        "select c.id, s.total from customers c left join spend s on s.customer = c.id where c.id \
         > :key order by c.id limit 20",
    ),
    Query::growing(
        "view: group all",
        "select region, sum(amount) from wide group by 1 order by 1",
    ),
    Query::bounded(
        "view: page by row comparison",
        "select id from wide where (customer, at) > (:key, ':hour:00') order by customer, at \
         limit 20",
    ),
    Query::bounded(
        "view: nulls first",
        "select rank from ranking order by rank nulls first limit 20",
    ),
    Query::bounded(
        "view: mixed directions",
        "select id from wide where customer >= :key order by customer, at desc limit 20",
    ),
    Query::bounded(
        "view: min and max of a prefix",
        "select min(at), max(at) from wide where customer = :key",
    ),
    Query::bounded(
        "table: newest",
        "select id from orders order by at desc limit 10",
    ),
    Query::bounded(
        "table: range of time",
        "select id from orders where at between ':hour:00' and ':hour:30' order by 1",
    ),
    Query::bounded(
        "table: prefix of an index",
        "select id from orders where customer = :key order by at desc limit 3",
    ),
    Query::bounded(
        "table: partial index",
        "select id from orders where status = 'open' and id > :key order by id limit 50",
    ),
    Query::bounded(
        "table: expression index",
        "select id from customers where lower(email) = 'user:key@example.com'",
    ),
    Query::bounded(
        "table: JSON contains",
        "select id from customers where doc @> '{\"tag\": \"t:key\"}'",
    ),
    Query::bounded(
        "table: two keys by OR",
        "select id from orders where id = :key or customer = :key order by 1",
    ),
    Query::bounded(
        "table: children",
        "select o.id from customers c join orders o on o.customer = c.id where c.id = :key order \
         by 1",
    ),
    Query::bounded(
        "table: newest with parents",
        "select o.id, c.name from orders o join customers c on c.id = o.customer order by o.at \
         desc limit 10",
    )
    .in_blocks(12),
    Query::bounded(
        "table: page with counts",
        "select id, (select count(*) from orders where customer = c.id) from customers c where id \
         > :key order by id limit 20",
    ),
    Query::bounded(
        "table: page by row comparison",
        "select id from orders where (customer, at) > (:key, ':hour:00') order by customer, at \
         limit 20",
    ),
    Query::bounded(
        "table: nulls first",
        "select rank from products order by rank nulls first limit 20",
    ),
    Query::bounded(
        "table: mixed directions",
        "select id from orders where customer >= :key order by customer, at desc limit 20",
    ),
    Query::bounded(
        "table: is null",
        "select id from products where rank is null order by 1",
    ),
    Query::bounded(
        "table: char(n)",
        "select id, code from products where code = 'P:key'",
    ),
    Query::bounded(
        "table: list of keys",
        "select id from orders where customer in (:list) order by 1",
    )
    .in_blocks(20),
    Query::bounded(
        "table: min and max of a prefix",
        "select min(at), max(at) from orders where customer = :key",
    ),
    Query::bounded(
        "table: arrays overlap",
        "select id from products where tags && array[:key, 0] order by 1",
    ),
    Query::bounded(
        "table: JSON has a key",
        "select id from products where attributes ? 'a:key'",
    ),
    Query::bounded(
        "table: page with EXISTS",
        "select id from customers c where id > :key and exists (select from orders where customer \
         = c.id and amount > 800) order by id limit 20",
    )
    .in_blocks(82),
    Query::bounded(
        "table: page with NOT EXISTS",
        "select id from customers c where id > :key and not exists (select from orders where \
         customer = c.id and amount > 800) order by id limit 20",
    )
    .in_blocks(82),
    Query::bounded(
        "table: page with the top three",
        "select c.id, o.id from (select id from customers where id > :key order by id limit 20) \
         c, lateral (select id, at from orders where customer = c.id order by at desc limit 3) o \
         order by c.id, o.at desc",
    ),
    Query::bounded(
        "table: 500 as-of lookups",
        "select t.id, (select price from prices p where p.at <= t.at + :key % 1000 order by p.at \
         desc limit 1) from trades t order by 1",
    ),
    Query::bounded(
        "table: recursive function",
        "select id, digit_sum(id) from customers where name > 'n:hex' order by name limit 1",
    ),
    Query::bounded(
        "table: first row of a queue",
        "select id, payload from jobs order by id limit 1",
    ),
];
