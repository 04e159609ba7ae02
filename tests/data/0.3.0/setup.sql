-- What release 0.3.0 has added. It follows ../setup.sql.
\i 0.2.0/setup.sql

create table loaded (id int primary key, code text unique, mood mood, amount numeric, node int references tree, gone int);
alter table loaded set (retain history for '1 hour');
insert into loaded (id) select generate_series(1, 500);
truncate loaded;
insert into loaded select x, 'code ' || x, (enum_range(null::mood))[x % 4 + 1], x / 8.0, x % 15 + 1, x from generate_series(1, 1000) x;
create index on loaded (mood, amount);
alter table loaded drop column gone;
alter table loaded add column added int default 3;
update loaded set added = 4 where id % 3 = 0;
delete from loaded where id = 500;
create table keyless as select x % 300 as n, 'text' as t from generate_series(1, 900) x;
create function twice(n numeric) returns numeric language sql immutable return n * 2;
create materialized view loaded_sums as select mood, count(*) as n, sum(twice(amount)) as doubled, sum(amount::float8) as exact from loaded group by mood;
