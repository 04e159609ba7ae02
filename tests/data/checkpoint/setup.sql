create cluster golden (workers 2);
set cluster = golden;
create table u (id int primary key, name text);
create table t (id int primary key, k int, n bigint, x numeric, f float8, s text, at timestamp, j jsonb);
insert into u select g, 'user ' || g from generate_series(1, 9) g;
insert into t
select g, nullif(g % 4, 0), g * 7919 % 250 - 100, round(g % 20 / 2.0, g % 3), g / 8.0, left(md5(g::text), g % 20),
       timestamp '2026-01-01' + g * interval '1 hour', jsonb_build_object('a', g % 5)
from generate_series(1, 400) g;
create materialized view failing as select 1 / (id - 1) from t;
