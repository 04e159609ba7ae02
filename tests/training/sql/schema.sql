-- A parcel service. $1 is the number of parcels, and $2 that of senders.
create table depots (id int primary key, name text not null unique, region text not null, opened date not null);
create table senders (
  id int primary key,
  name varchar(60) not null,
  email text not null unique,
  depot int not null references depots,
  tier smallint not null check (tier between 0 and 4),
  balance numeric(14, 2) not null default 0,
  shipped int not null default 0,
  settings jsonb not null default '{}'
);
create table parcels (
  id bigint primary key,
  sender int not null,
  destination int not null,
  status text not null,
  grams int not null,
  postage numeric(8, 2) not null,
  insured boolean not null default false,
  posted date not null,
  code char(12),
  label text,
  tags text[]
);
create index on parcels (sender, posted);
create table scans (
  parcel bigint not null,
  depot int not null,
  seen timestamp not null,
  kind text not null,
  seconds bigint not null,
  celsius float8,
  remark text
);
create table payments (
  id bigserial primary key,
  sender int not null references senders,
  amount numeric(10, 2) not null,
  reference uuid not null default gen_random_uuid(),
  paid timestamptz not null default now()
);
create table visits (sender int, page text, at timestamp);
create table daily_counts (depot int primary key, parcels bigint not null);
create table pickups (id bigint generated always as identity primary key, parcel bigint not null, details jsonb);
create table tier_changes (sender int, before smallint, after smallint);

create function log_tier() returns trigger language plpgsql as $$
begin
  insert into tier_changes values (new.id, old.tier, new.tier);
  return new;
end $$;
create trigger log_tier after update of tier on senders for each row execute function log_tier();

create function charge(who int, parcel bigint) returns numeric language plpgsql as $$
declare
  weight int;
  fee numeric := 1.5;
  steps int := 0;
begin
  select grams into weight from parcels where id = parcel;
  while weight > 0 loop
    weight := weight - 250;
    steps := steps + 1;
  end loop;
  if steps > 40 then
    fee := fee * 2;
  end if;
  for day in 1..5 loop
    insert into visits values (who, 'invoice ' || day, now());
    update senders set balance = balance - fee where id = who;
  end loop;
  return (select balance from senders where id = who);
end $$;

insert into depots
select g, 'depot ' || g, (array['north', 'south', 'east', 'west', 'islands'])[1 + g % 5], date '2001-01-01' + g * 37
from generate_series(1, 80) g;

insert into senders (id, name, email, depot, tier, settings)
select g, initcap(left(md5(g::text), 8 + g % 20)), 'sender' || g || '@example.org', 1 + g * 31 % 80, g % 5,
  jsonb_build_object('language', (array['en', 'de', 'fr'])[1 + g % 3], 'limit', g % 700)
from generate_series(1, $2) g;

insert into parcels
select g, 1 + g * 7919 % $2, 1 + g * g % 80, (array['posted', 'sorted', 'on the way', 'delivered', 'returned'])[1 + g * 13 % 11 % 5],
  50 + g * 104729 % 20000, 2 + g * 613 % 4000 / 100.0, g % 9 = 0, date '2024-01-01' + (g * 17 % 900)::int, left(md5(g::text), 12),
  case when g % 20 > 0 then (array['fragile glass', 'used books', 'spare parts', 'winter clothes'])[1 + g % 4] || ' ' || md5((g % 5003)::text) end,
  case when g % 4 = 0 then array['tag' || g % 7, 'tag' || g % 31] end
from generate_series(1::bigint, $1) g;
