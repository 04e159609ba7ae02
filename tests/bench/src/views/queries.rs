//! The views that are measured. Each stands for its kind.

mod forms;

use super::tables::{
    ALERT, CUSTOMER, EVENT, LATE_EVENT, LEAD, ORDER, QUOTE, STORE_NAME, STORE_RATE, TRADE,
    TRANSIENT_CUSTOMER, UNREAD_COLUMN, Write,
};

#[derive(Clone, Copy)]
pub struct View {
    pub name: &'static str,
    pub write: Write,
    pub query: &'static str,
    /// Created before the view: table and key.
    pub indexes: &'static [&'static str],
    /// Whether a write changes ten times as many rows of the view when the tables are ten times as
    /// large.
    pub changes_grow: bool,
    /// The view of which this one is another spelling.
    pub same_as: Option<&'static str>,
}

pub fn all() -> Vec<View> {
    [
        AGGREGATES,
        AGGREGATES_OF_JOINS,
        FIRST_ROWS,
        WINDOWS,
        JOINS,
        TEMPORAL,
        RECURSIVE,
        forms::FORMS,
    ]
    .concat()
}

const fn view(name: &'static str, write: Write, query: &'static str) -> View {
    View {
        name,
        write,
        query,
        indexes: &[],
        changes_grow: false,
        same_as: None,
    }
}

impl View {
    const fn after(self, indexes: &'static [&'static str]) -> View {
        View { indexes, ..self }
    }

    const fn same_as(self, name: &'static str) -> View {
        View {
            same_as: Some(name),
            ..self
        }
    }

    const fn changes_grow(self) -> View {
        View {
            changes_grow: true,
            ..self
        }
    }
}

/// Aggregates over one table.
const AGGREGATES: &[View] = &[
    view(
        "group_sum",
        ORDER,
        "select store_id, count(*), sum(amount), avg(amount) from orders group by 1",
    ),
    view(
        "sum_float",
        EVENT,
        "select device, sum(temp), avg(temp) from events group by 1",
    ),
    view(
        "sum_plain_numeric",
        ORDER,
        "select status, sum(fee) from orders group by 1",
    ),
    view(
        "sum_case_else_0",
        ORDER,
        "select store_id % 2, sum(case when status = 'paid' then amount else 0 end) p, count(*) \
         from orders group by 1",
    ),
    view(
        "sum_filter",
        ORDER,
        "select store_id % 2, sum(amount) filter (where status = 'paid') p, count(*) from orders \
         group by 1",
    ),
    view(
        "avg_plain_numeric",
        ORDER,
        "select status, avg(fee) from orders group by 1",
    ),
    view(
        "sum_interval",
        EVENT,
        "select device, sum(ts - timestamp '2026-01-01'), avg(ts - timestamp '2026-01-01') from \
         events group by 1",
    ),
    view(
        "sum_quotient",
        ORDER,
        "select store_id, sum(amount / 1.19) from orders group by 1",
    ),
    view(
        "stddev_numeric",
        ORDER,
        "select store_id, stddev(amount) from orders group by 1",
    ),
    view(
        "stddev_float",
        EVENT,
        "select device, stddev(temp) from events group by 1",
    ),
    view(
        "count_distinct",
        EVENT,
        "select count(distinct val) from events",
    ),
    view(
        "count_distinct_3",
        EVENT,
        "select device, count(distinct val) v, count(distinct user_id) u, count(distinct \
         session_id) s from events group by 1",
    ),
    view(
        "count_of_distinct",
        EVENT,
        "select device, count(*) from (select distinct device, session_id from events) e group by \
         1",
    ),
    view(
        "min_max",
        EVENT,
        "select device, min(val), max(val), max(ts) t from events group by 1",
    ),
    view(
        "percentile",
        EVENT,
        "select device, percentile_cont(0.95) within group (order by val) from events group by 1",
    ),
    view(
        "percentile_disc",
        EVENT,
        "select device, percentile_disc(0.5) within group (order by val) from events group by 1",
    ),
    view(
        "mode",
        EVENT,
        "select device, mode() within group (order by user_id) from events group by 1",
    ),
    view(
        "first_and_last",
        EVENT,
        "select device, (array_agg(val order by ts))[1] f, (array_agg(val order by ts desc))[1] l \
         from events group by 1",
    ),
    view(
        "min_by_max_by",
        EVENT,
        "select device, min_by(val, ts) f, max_by(val, ts) l from events group by 1",
    ),
    view(
        "string_agg_distinct",
        ORDER,
        "select store_id, string_agg(distinct status, ',' order by status) from orders group by 1",
    ),
    view(
        "cube",
        ORDER,
        "select store_id, status, coupon_id, sum(amount) from orders group by cube (1, 2, 3)",
    ),
    view(
        "tumble",
        EVENT,
        "select date_bin('1 minute', ts, timestamp '2026-01-01') w, device, count(*), max(val) \
         from events group by 1, 2",
    ),
    view(
        "hop",
        EVENT,
        "select date_bin('1 minute', ts, timestamp '2026-01-01') - k * interval '1 minute' w, \
         device, count(*) from events, generate_series(0, 4) k group by 1, 2",
    ),
];

/// Aggregates above joins.
const AGGREGATES_OF_JOINS: &[View] = &[
    view(
        "join_sum_fact",
        ORDER,
        "select s.region_id, sum(o.amount) from orders o join stores s on s.id = o.store_id group \
         by 1",
    ),
    view(
        "join_float_dim_name",
        STORE_NAME,
        "select s.name, avg(e.temp), stddev(e.val) from events e join stores s on s.id = \
         e.device group by 1",
    ),
    view(
        "join_sum_dim_name",
        STORE_NAME,
        "select s.id, s.name, sum(o.amount) from orders o join stores s on s.id = o.store_id \
         group by 1, 2",
    ),
    view(
        "left_join_sum_dim_name",
        STORE_NAME,
        "select s.name, sum(o.amount) from orders o left join stores s on s.id = o.store_id group \
         by 1",
    ),
    view(
        "dim_left_join_sum_name",
        STORE_NAME,
        "select s.name, sum(o.amount) from stores s left join orders o on s.id = o.store_id group \
         by 1",
    ),
    view(
        "join_sum_dim_rate",
        STORE_RATE,
        "select s.region_id, sum(o.amount * s.rate) from orders o join stores s on s.id = \
         o.store_id group by 1",
    ),
    view(
        "sum_then_join_dim",
        STORE_NAME,
        "select s.id, s.name, t from (select store_id, sum(amount) t from orders group by 1) o \
         join stores s on s.id = o.store_id",
    ),
    view(
        "unused_column",
        UNREAD_COLUMN,
        "select s.region_id, sum(o.amount) from orders o join stores s on s.id = o.store_id group \
         by 1",
    ),
    view(
        "unused_column_indexed",
        UNREAD_COLUMN,
        "select s.region_id, sum(o.amount) from orders o join stores s on s.id = o.store_id group \
         by 1",
    )
    .after(&["stores (id)", "orders (store_id)"]),
    view(
        "star_6",
        ORDER,
        "select r.name r, k.name k, c.region_id, sum(o.amount) from orders o join customers c on \
         c.id = o.customer_id join products p on p.id = o.product_id join categories k on k.id = \
         p.category_id join stores s on s.id = o.store_id join regions r on r.id = s.region_id \
         group by 1, 2, 3",
    ),
    view(
        "jsonb_document",
        ORDER,
        "select c.id, jsonb_build_object('name', c.name, 'orders', \
         jsonb_agg(jsonb_build_object('id', o.id, 'amount', o.amount) order by o.id)) from \
         customers c join orders o on o.customer_id = c.id group by c.id, c.name",
    ),
];

/// The first rows of a table or of its groups.
const FIRST_ROWS: &[View] = &[
    view(
        "top_100",
        ORDER,
        "select id, amount from orders order by amount desc, id limit 100",
    ),
    view(
        "top_3_lateral",
        ORDER,
        "select s.id s, o.* from stores s, lateral (select id, amount from orders where store_id \
         = s.id order by amount desc, id limit 3) o",
    ),
    view(
        "top_3_row_number",
        ORDER,
        "select * from (select id, store_id, row_number() over (partition by store_id order by \
         amount desc, id) r from orders) o where r <= 3",
    ),
    view(
        "top_3_rank",
        ORDER,
        "select * from (select id, store_id, rank() over (partition by store_id order by amount \
         desc) r from orders) o where r <= 3",
    ),
    view(
        "top_3_dense_rank",
        ORDER,
        "select * from (select id, store_id, dense_rank() over (partition by store_id order by \
         amount desc) r from orders) o where r <= 3",
    ),
    view(
        "top_3_rank_and_lag",
        ORDER,
        "select * from (select id, rank() over w r, lag(amount) over w l from orders window w as \
         (partition by store_id order by amount desc, id)) o where r <= 3",
    ),
    view(
        "top_3_qualify_rank",
        ORDER,
        "select id, store_id, rank() over (partition by store_id order by amount desc) r from \
         orders qualify r <= 3",
    ),
    view(
        "latest_qualify",
        EVENT,
        "select * from events qualify row_number() over (partition by device order by ts desc) = 1",
    ),
    view(
        "latest_row_number",
        EVENT,
        "select * from (select *, row_number() over (partition by device order by ts desc) r from \
         events) e where r = 1",
    ),
    view(
        "latest_distinct_on",
        EVENT,
        "select distinct on (device) * from events order by device, ts desc",
    ),
    view(
        "latest_max_subquery",
        EVENT,
        "select * from events e where ts = (select max(ts) from events where device = e.device)",
    ),
];

/// Window functions.
const WINDOWS: &[View] = &[
    view(
        "running_sum",
        EVENT,
        "select id, sum(val) over (partition by device order by ts) from events",
    ),
    view(
        "running_sum_late",
        LATE_EVENT,
        "select id, sum(val) over (partition by device order by ts) from events",
    )
    .changes_grow(),
    view(
        "moving_avg_rows",
        EVENT,
        "select id, avg(val) over (partition by device order by ts rows 9 preceding) from events",
    ),
    view(
        "moving_avg_range",
        LATE_EVENT,
        "select id, avg(val) over (partition by device order by ts range interval '1 minute' \
         preceding) from events",
    ),
    view(
        "lag",
        EVENT,
        "select id, val - lag(val) over (partition by device order by ts) d from events",
    ),
    view(
        "lead",
        LATE_EVENT,
        "select id, lead(val) over (partition by device order by ts) from events",
    ),
    view(
        "forward_fill",
        LATE_EVENT,
        "select id, last_value(case when val % 10 = 0 then val end) ignore nulls over (partition \
         by device order by ts) from events",
    ),
    view(
        "backward_fill",
        LATE_EVENT,
        "select id, first_value(case when val % 10 = 0 then val end) ignore nulls over (partition \
         by device order by ts rows between current row and unbounded following) from events",
    ),
    view(
        "lag_ignore_nulls",
        LATE_EVENT,
        "select id, lag(case when val % 10 = 0 then val end) ignore nulls over (partition by \
         device order by ts) from events",
    ),
    view(
        "dense_rank",
        EVENT,
        "select id, dense_rank() over (partition by device order by ts) from events",
    ),
    view(
        "sessions_small_keys",
        EVENT,
        "select user_id, s, count(*), min(ts), max(ts) from (select user_id, ts, sum(gap) over \
         (partition by user_id order by ts) s from (select user_id, ts, case when ts - lag(ts) \
         over (partition by user_id order by ts) < interval '8 seconds' then 0 else 1 end gap \
         from events) a) b group by 1, 2",
    ),
    view(
        "sessions_large_keys",
        EVENT,
        "select device, s, count(*), min(ts), max(ts) from (select device, ts, sum(gap) over \
         (partition by device order by ts) s from (select device, ts, case when ts - lag(ts) over \
         (partition by device order by ts) < interval '8 seconds' then 0 else 1 end gap from \
         events) a) b group by 1, 2",
    ),
];

/// Joins and subqueries.
const JOINS: &[View] = &[
    view(
        "inner_chain_6",
        ORDER,
        "select o.id, o.amount, c.name c, p.name p, k.name k, s.name s, r.name r from orders o \
         join customers c on c.id = o.customer_id join products p on p.id = o.product_id join \
         categories k on k.id = p.category_id join stores s on s.id = o.store_id join regions r \
         on r.id = s.region_id",
    ),
    view(
        "left_chain_6",
        ORDER,
        "select o.id, o.amount, c.name c, p.name p, k.name k, s.name s, r.name r from orders o \
         left join customers c on c.id = o.customer_id left join products p on p.id = \
         o.product_id left join categories k on k.id = p.category_id left join stores s on s.id = \
         o.store_id left join regions r on r.id = s.region_id",
    ),
    view(
        "full_join",
        ORDER,
        "select o.id, h.order_id from orders o full join shipments h on h.order_id = o.id where \
         o.id is null or h.order_id is null",
    ),
    view(
        "join_dim_name",
        STORE_NAME,
        "select o.id, s.name from orders o join stores s on s.id = o.store_id",
    )
    .changes_grow(),
    view(
        "scalar_subqueries",
        ORDER,
        "select id, (select count(*) from orders where customer_id = c.id) n, (select max(ts) \
         from orders where customer_id = c.id) t from customers c",
    ),
    view(
        "not_exists",
        CUSTOMER,
        "select id from customers c where not exists (select from orders where customer_id = \
         c.id)",
    ),
    view(
        "not_in",
        CUSTOMER,
        "select id from customers where id not in (select customer_id from orders)",
    ),
    view(
        "in_as_column",
        CUSTOMER,
        "select id, id in (select customer_id from orders) b from customers",
    ),
    view(
        "as_of_join",
        TRADE,
        "select t.id, q.price from trades t left join lateral (select price from quotes where sym \
         = t.sym and ts <= t.ts order by ts desc limit 1) q on true",
    ),
    view(
        "as_of_join_quote",
        QUOTE,
        "select t.id, q.price from trades t left join lateral (select price from quotes where sym \
         = t.sym and ts <= t.ts order by ts desc limit 1) q on true",
    ),
    view(
        "range_join",
        ALERT,
        "select a.id, o.amount from alerts a join orders o on o.ts between a.ts and a.ts + \
         interval '2 seconds'",
    ),
    view(
        "interval_join",
        ALERT,
        "select a.id, e.val from alerts a join events e on e.device = a.device and e.ts between \
         a.ts - interval '10 s' and a.ts",
    ),
    view(
        "newer_than_max",
        EVENT,
        "select id from events where ts > (select max(ts) from events) - interval '1 minute'",
    ),
    view(
        "above_group_average",
        EVENT,
        "select id from events e where val > (select avg(val) from events where device = \
         e.device)",
    ),
    view(
        "asof_keyword",
        QUOTE,
        "select t.id, q.price from trades t asof join quotes q on q.sym = t.sym and t.ts >= q.ts",
    ),
    view(
        "next_quote_scalar",
        TRADE,
        "select id, (select price from quotes where ts > t.ts order by ts limit 1) from trades t",
    ),
    view(
        "previous_event_time",
        LATE_EVENT,
        "select id, (select max(ts) from events where device = e.device and ts < e.ts) from \
         events e",
    ),
    view(
        "above_store_rate",
        STORE_RATE,
        "select o.id from orders o join stores s on s.id = o.store_id and o.amount > s.rate / 1000",
    ),
    view(
        "between_columns_point",
        LATE_EVENT,
        "select s.session_id, e.id from (select session_id, min(ts) f, max(ts) l from events \
         group by 1) s join events e on e.ts between s.f and s.l",
    ),
    view(
        "between_columns_interval",
        ALERT,
        "select a.id, e.val from alerts a join events e on e.device = a.device and e.ts between \
         a.ts and a.ts + (a.device + 1) * interval '10 s'",
    ),
    view(
        "float_range",
        EVENT,
        "select a.id, e.id e from alerts a join events e on e.temp between a.device - 0.3::float8 \
         and a.device - 0.2::float8",
    ),
    view(
        "less_than",
        ALERT,
        "select a.id, o.id o from alerts a join orders o on o.ts < a.ts",
    ),
    view(
        "or_join",
        LEAD,
        "select l.id l, c.id from leads l join customers c on c.email = l.email or c.phone = \
         l.phone",
    ),
    view(
        "any_array_join",
        LEAD,
        "select l.id, c.name from leads l join customers c on c.id = any (l.friends)",
    ),
    view(
        "not_distinct_join",
        LEAD,
        "select l.id l, c.id from leads l join customers c on c.email is not distinct from \
         l.email",
    ),
];

/// Temporal filters. Their periods are so long that no row expires during a run.
const TEMPORAL: &[View] = &[
    view(
        "temporal_mz_now",
        EVENT,
        "select device, count(*) from events where mz_now() <= ts + interval '36500 days' group \
         by 1",
    ),
    view(
        "temporal_now",
        EVENT,
        "select device, count(*) from events where ts > now() - interval '36500 days' group by 1",
    ),
    view(
        "temporal_current_date",
        EVENT,
        "select device, count(*) from events where ts::date >= current_date - 36500 group by 1",
    ),
    view(
        "temporal_months",
        EVENT,
        "select device, count(*) from events where ts > now() - interval '100 years' group by 1",
    ),
    view(
        "temporal_mz_now_minus",
        EVENT,
        "select device, count(*) from events where ts > mz_now() - interval '36500 days' group by \
         1",
    ),
    view(
        "temporal_or",
        EVENT,
        "select device, count(*) from events where device = 0 or mz_now() <= ts + interval '36500 \
         days' group by 1",
    ),
];

/// Recursion.
const RECURSIVE: &[View] = &[
    view(
        "hierarchy",
        CUSTOMER,
        "with recursive t (id, depth) as (select id, 0 from customers where referrer_id is null \
         union all select c.id, depth + 1 from customers c join t on c.referrer_id = t.id) select \
         * from t",
    ),
    view(
        "reachability",
        TRANSIENT_CUSTOMER,
        "with recursive t (id) as (select 1 union select c.id from customers c join t on \
         c.referrer_id = t.id) select * from t",
    ),
    view(
        "bill_of_materials",
        TRANSIENT_CUSTOMER,
        "with recursive t (root, id, quantity) as (select id, id, 1::int8 from customers where \
         referrer_id is null union all select root, c.id, quantity * c.region_id from customers c \
         join t on c.referrer_id = t.id) select root, sum(quantity) from t group by 1",
    ),
    view(
        "hierarchy_paths",
        TRANSIENT_CUSTOMER,
        "with recursive t (id, path) as (select id, array[id] from customers where referrer_id is \
         null union all select c.id, path || c.id from customers c join t on c.referrer_id = t.id \
         where c.id <> all (path)) select * from t",
    ),
    view(
        "hierarchy_left_join",
        TRANSIENT_CUSTOMER,
        "with recursive t (id, depth) as (select id, 0 from customers where referrer_id is null \
         union all select c.id, depth + 1 from t left join customers c on c.referrer_id = t.id \
         where t.id is not null) select * from t",
    ),
    view(
        "shortest_paths",
        TRANSIENT_CUSTOMER,
        "with mutually recursive t (id int, hops int) as (select id, min(hops) from (select 1, 0 \
         union all select c.id, hops + 1 from customers c join t on c.referrer_id = t.id) s (id, \
         hops) group by 1) select * from t",
    ),
];
