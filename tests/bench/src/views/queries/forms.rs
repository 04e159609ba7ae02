//! Queries that are cheap only because the optimizer brings them to a normal form.

use super::{View, view};
use crate::views::tables::{EVENT, ORDER, QUOTE, STORE_NAME};

pub const FORMS: &[View] = &[
    view(
        "latest_and_lag",
        EVENT,
        "select * from (select id, row_number() over (partition by device order by ts desc) r, \
         lag(val) over (partition by device order by ts) l from events) e where r = 1",
    ),
    view(
        "lag_and_latest",
        EVENT,
        "select * from (select id, lag(val) over (partition by device order by ts) l, \
         row_number() over (partition by device order by ts desc) r from events) e where r = 1",
    )
    .same_as("latest_and_lag"),
    view(
        "ranked_twice",
        EVENT,
        "with w as (select device, val, row_number() over (partition by device order by ts desc) \
         r from events) select a.device, a.val - b.val d from w a join w b on a.device = b.device \
         where a.r = 1 and b.r = 2",
    ),
    view(
        "ranked_pivot",
        EVENT,
        "select device, max(val) filter (where r = 1) - max(val) filter (where r = 2) d from \
         (select device, val, row_number() over (partition by device order by ts desc) r from \
         events) e group by 1",
    ),
    view(
        "is_latest",
        EVENT,
        "select id, row_number() over (partition by device order by ts desc) = 1 b from events",
    ),
    view(
        "is_latest_rank",
        EVENT,
        "select id, rank() over (partition by device order by ts desc) = 1 b from events",
    )
    .same_as("is_latest"),
    view(
        "is_latest_dense_rank",
        EVENT,
        "select id, dense_rank() over (partition by device order by ts desc) < 2 b from events",
    )
    .same_as("is_latest"),
    view(
        "latest_value",
        EVENT,
        "select distinct on (device) device, val from events order by device, ts desc",
    ),
    view(
        "latest_and_count_join",
        EVENT,
        "select id, n from (select distinct on (device) device, id from events order by device, ts \
         desc) e join (select device, count(*) n from events group by 1) c using (device)",
    ),
    view(
        "latest_and_count",
        EVENT,
        "select id, n from (select id, row_number() over (partition by device order by ts desc) r, \
         count(*) over (partition by device) n from events) e where r = 1",
    )
    .same_as("latest_and_count_join"),
    view(
        "distinct_first_value",
        EVENT,
        "select distinct device, first_value(val) over (partition by device order by ts desc) val \
         from events",
    )
    .same_as("latest_value"),
    view(
        "distinct_last_value",
        EVENT,
        "select distinct device, last_value(val) over (partition by device order by ts rows \
         between unbounded preceding and unbounded following) val from events",
    ),
    view(
        "latest_max_window",
        EVENT,
        "select id, device, user_id, session_id, val, temp, ts from (select *, max(ts) over \
         (partition by device) m from events) e where ts = m",
    )
    .same_as("latest_max_subquery"),
    view(
        "above_window_average",
        EVENT,
        "select id from (select id, val, avg(val) over (partition by device) a from events) e \
         where val > a",
    )
    .same_as("above_group_average"),
    view(
        "asof_left_shifted",
        QUOTE,
        "select t.id, q.price from trades t asof join quotes q on q.sym = t.sym and t.ts - \
         interval '1 s' >= q.ts",
    ),
    view(
        "asof_right_shifted",
        QUOTE,
        "select t.id, q.price from trades t asof join quotes q on q.sym = t.sym and t.ts >= q.ts \
         + interval '1 s'",
    )
    .same_as("asof_left_shifted"),
    view(
        "asof_lateral_shifted",
        QUOTE,
        "select t.id, q.price from trades t, lateral (select price from quotes where sym = t.sym \
         and t.ts >= ts + interval '1 s' order by ts desc limit 1) q",
    )
    .same_as("asof_left_shifted"),
    view(
        "asof_row_bound",
        QUOTE,
        "select t.id, q.price from trades t, lateral (select price from quotes where sym = t.sym \
         and (ts, id) < (t.ts, t.id) order by ts desc, id desc limit 1) q",
    ),
    view(
        "asof_keyword_row_bound",
        QUOTE,
        "select t.id, q.price from trades t asof join quotes q on q.sym = t.sym and (q.ts, q.id) \
         < (t.ts, t.id)",
    )
    .same_as("asof_row_bound"),
    view(
        "asof_max_subquery",
        QUOTE,
        "select t.id, q.price from trades t join quotes q on q.sym = t.sym and q.ts = (select \
         max(ts) from quotes where sym = t.sym and ts <= t.ts)",
    )
    .same_as("asof_keyword"),
    view(
        "asof_max_other_side",
        QUOTE,
        "select t.id, q.price from trades t join quotes q on q.sym = t.sym and q.ts = (select \
         max(ts) from quotes where sym = q.sym and ts <= t.ts)",
    )
    .same_as("asof_keyword"),
    view(
        "last_order_lateral",
        ORDER,
        "select c.id, o.amount from customers c, lateral (select max(id) m from orders where \
         customer_id = c.id) z, orders o where o.id = m",
    ),
    view(
        "last_order_on",
        ORDER,
        "select c.id, o.amount from customers c join orders o on o.id = (select max(id) from \
         orders where customer_id = c.id)",
    )
    .same_as("last_order_lateral"),
    view(
        "last_order_in",
        ORDER,
        "select c.id, o.amount from customers c join orders o on o.id in (select max(id) from \
         orders where customer_id = c.id)",
    )
    .same_as("last_order_lateral"),
    view(
        "last_order_left",
        ORDER,
        "select c.id, o.amount from customers c left join orders o on o.id = (select max(id) from \
         orders where customer_id = c.id)",
    ),
    view(
        "join_sum_difference",
        STORE_NAME,
        "select s.name, sum(o.customer_id - o.product_id) from orders o join stores s on s.id = \
         o.store_id group by 1",
    ),
    view(
        "join_sum_across",
        STORE_NAME,
        "select s.name, sum(o.amount - s.rate) a, sum(o.product_id * s.region_id) b from orders o \
         join stores s on s.id = o.store_id group by 1",
    ),
    view(
        "join_sum_to_char",
        STORE_NAME,
        "select s.name, to_char(o.ts, 'YYYY-MM') m, sum(o.amount) from orders o join stores s on \
         s.id = o.store_id group by 1, 2",
    ),
    view(
        "join_sum_two_dimensions",
        STORE_NAME,
        "select s.name, c.region_id, sum(o.amount) from orders o join stores s on s.id = \
         o.store_id join customers c on c.id = o.customer_id group by 1, 2",
    ),
    view(
        "join_rollup",
        STORE_NAME,
        "select s.name, o.status, sum(o.amount) from orders o join stores s on s.id = o.store_id \
         group by rollup (s.name, o.status)",
    ),
    view(
        "join_count_distinct",
        STORE_NAME,
        "select s.id, s.name, count(distinct o.customer_id) from orders o join stores s on s.id = \
         o.store_id group by 1, 2",
    ),
    view(
        "temporal_filter_clause",
        EVENT,
        "select device, count(*) filter (where ts > now() - interval '36500 days') from events \
         group by 1",
    ),
    view(
        "temporal_case",
        EVENT,
        "select device, sum(case when ts >= current_date - 36500 then 1 else 0 end) count from \
         events group by 1",
    )
    .same_as("temporal_filter_clause"),
    view(
        "temporal_open_end",
        EVENT,
        "select device, count(*) from events where now() between ts - interval '36500 days' and \
         coalesce(case when device > 0 then ts + interval '36500 days' end, now()) group by 1",
    ),
    view(
        "temporal_with",
        EVENT,
        "with c as (select now() - interval '36500 days' since) select device, count(*) from \
         events, c where ts > since group by 1",
    )
    .same_as("temporal_now"),
];
