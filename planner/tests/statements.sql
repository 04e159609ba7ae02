create secret pw as 'x'
create connection pg to postgres (host 'localhost', port 5432, database 'shop', user 'u', password secret pw)
create source shop from postgres connection pg (publication 'shop') for all tables
create source c in cluster q from load generator counter (tick interval '1s')
create source s from webhook body format json array include header 'X-Kind' as kind include headers (not 'authorization')
create source s from webhook body format text check (with (headers, body as b, secret pw) headers->>'k' = pw)
create table t from source shop (reference public.sales)
create materialized view m in cluster q with (retain history for '1h') as select a, count(*) from t group by a
create unique index if not exists i on t using btree (a desc nulls last, (b + 1)) include (c) where a > 0
create cluster q (workers 2, replication factor 2)
create table t (a int generated always as identity (start with 5 cache 2) primary key, b text not null default 'x' check (b <> ''), c int[] references u (c) on delete cascade deferrable, like v including all)
create temp table t (a, b) on commit drop as values (1, 2) with no data
create sequence s as bigint increment by -2 minvalue -9 no maxvalue cycle owned by t.a
create type e as enum ('a', 'b')
create type p as (x int, y numeric(5, 2)[])
create domain d as int default 1 constraint c check (value > 0) not null
create role r login password 'x' valid until 'infinity' connection limit 3 in role a, b
alter table if exists t add column c int, alter column a type bigint using a + 1, drop constraint k cascade, add unique (a, b)
alter type e add value if not exists 'c' before 'a'
alter default privileges for role r in schema s grant select on tables to public
alter role r in database d set search_path = a, "b"
grant select, insert on all tables in schema s to r, public with grant option
revoke admin option for a from r cascade
drop materialized view if exists a.b, c cascade
comment on column s.t.a is E'x\n\u00e9\101'
copy t (a, b) from stdin with (format csv, header true, delimiter ';', force_null (a))
copy (subscribe m with (progress, snapshot = false) as of 5 up to 9) to stdout
explain physical plan as json for select * from t as of 1
explain (verbose, format json) update t set a[1] = 2, (b, c) = (select 1, 2) from u where t.a = u.a returning *
declare c scroll cursor with hold for table t
fetch backward 3 from c
prepare p (int, text) as insert into t values ($1, $2) on conflict (a) where b > 0 do update set b = excluded.b
execute p (1, 'x')
set local time zone interval '+02:00' hour to minute
begin isolation level serializable, read only; savepoint s; rollback to s; commit and chain
lock table a, b in share row exclusive mode nowait
notify c, 'x'; show all; truncate a, b restart identity
merge into t using u on t.a = u.a when matched and u.b then delete when not matched then insert (a) values (default)
with recursive r (n) as (select 1 union all select n + 1 from r) search depth first by n set o cycle n set c using p select * from r
with d as (delete from t returning *) insert into u overriding system value select * from d for no key update of d skip locked
select distinct on (a) sum(a) filter (where b) over (w order by a groups between 1 preceding and current row exclude ties), (r).* from t window w as (partition by b)
select a between symmetric 1 and 2, trim(leading from s), substring(s similar 'a' escape '#'), a operator(pg_catalog.+) 1, s like all (array['a']), a in ((1), 2) from only t
select * from rows from (f(1), g(variadic array[1])) with ordinality x, lateral (select) y group by distinct rollup (a), grouping sets ((), (a, b)) fetch first 1 row with ties
do $$ <<l>> declare a int := 1; r record; begin for r in select 1 loop exit l when a > 1; end loop; if a = 1 then raise notice 'a %', a using hint = 'h'; else execute 'select $1' into strict a using a; end if; exception when others or sqlstate '22012' then raise; end $$
create or replace aggregate s.a(x int, variadic y text[]) (sfunc = s.f, stype = int[], initcond = '{}', finalfunc = g, finalfunc_extra, sortop = operator(pg_catalog.<), parallel = safe)
create constraint trigger t after insert or update of a, b on s.t deferrable initially deferred for each row when (new.a > 1) execute function f('a', 1)
create trigger t after delete on t referencing old table as gone for each statement execute procedure f()
grant select (a, b), update (c) on t to r with grant option
create database d with template = t owner r
create collation if not exists s.c (provider = icu, locale = 'de-u-co-phonebk', deterministic = true)
create collation c from "en-x-icu"; alter collation c rename to d; drop collation if exists d, s.c cascade
create text search configuration s.c (copy = pg_catalog.english)
alter text search configuration c alter mapping for word, hword with unaccent, english_stem
alter text search configuration c alter mapping replace english_stem with simple
alter text search configuration c drop mapping if exists for email, url; drop text search configuration c
create type p as (a text collate "en_US", b int4range)
create table b (r int, d tstzrange, n text collate "sv-x-icu", exclude using gist (r with =, d with &&) where (r > 0))
select a collate "C" < b, to_tsvector('english', a) @@ 'a <2> (b:*A | !c)', '{[1,2),(3,)}'::int4multirange from t
