-- All users of the board log in as this role. The claims of their tokens tell them apart.
create role board_user login;

create function user_id() returns text stable
  return nullif(current_setting('clusterd.claims'), '')::jsonb ->> 'sub';

create table members (user_id text, team text, primary key (user_id, team));

create type stage as enum ('To do', 'Doing', 'Done');

create table cards (
  id uuid primary key default gen_random_uuid(),
  team text not null,
  title text not null check (length(title) between 1 and 200),
  points int not null check (points between 1 and 99),
  stage stage not null default 'To do',
  -- When the card came into its stage.
  placed timestamptz not null default now()
);
create index on cards (team, stage, placed desc, title);

create materialized view totals as
  select team, stage, count(*) as cards, sum(points) as points from cards group by team, stage;
create index on totals (team);

alter table members enable row level security;
create policy own on members for select using (user_id = user_id());

alter table cards enable row level security;
-- The array is computed once, so a query with a LIMIT reads no more cards than it needs.
create policy of_team on cards using (team = any (array(select team from members where user_id = user_id())));

alter materialized view totals enable row level security;
create policy of_team on totals for select using (team in (select team from members where user_id = user_id()));

grant select on members, totals to board_user;
grant select, insert, update, delete on cards to board_user;
