-- What release 0.4.0 has added. It follows ../setup.sql.
\i 0.3.0/setup.sql

create role app_user login;
create secret signing_key as 'a secret for tests, of 32 bytes or more';
create authentication rule 100 for role app_user method jwt (issuer 'tests', audience 'app', key secret signing_key);
-- Later releases refuse such a key.
create secret public_url as 'https://127.0.0.1:1/.well-known/jwks.json';
create authentication rule 101 for role app_user method jwt (issuer 'careless', audience 'app', key secret public_url);
create function user_id() returns int stable return (nullif(current_setting('clusterd.claims'), '')::jsonb ->> 'sub')::int;

create table cards (id int generated always as identity primary key, owner int, title text, labels jsonb, due timestamptz)
  with (ttl = '30 days', ttl_column = 'due');
create index cards_by_title on cards (lower(title)) where owner < 5;
create index cards_by_label on cards using gin (labels);
insert into cards (owner, title, labels, due)
  select x % 10, 'Card ' || x, jsonb_build_object('n', x % 50), timestamptz '2200-01-01 00:00+00' from generate_series(1, 300) x order by x;
alter table cards enable row level security;
create policy own_cards on cards to app_user using (owner = user_id());
create view card_titles with (security_invoker = true, security_barrier = true) as select id, title from cards;
grant select on cards, card_titles to app_user;
create materialized view card_states as select due < now() as is_late, count(*) as n from cards group by 1;

create source clicks from webhook body format json include timestamp as at with (ttl = '30 days', ttl_column = 'at');
create connection receiver to http (url 'http://127.0.0.1:1/in') with (validate = false);
create table outbox (id int primary key);
create sink posted from outbox into http connection receiver key (id) format json envelope upsert;
