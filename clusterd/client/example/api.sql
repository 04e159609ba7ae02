-- The functions of this schema are all that a user can call. The policies also apply within them.
create schema api;
grant usage on schema api to board_user;

create function api.my_name() returns text stable return user_id();

create function api.my_teams() returns setof members stable language sql as $$
  select * from members where user_id = user_id() order by team limit 100 $$;

create function api.newest_cards(team text, stage stage) returns setof cards stable language sql as $$
  select * from cards where team = $1 and stage = $2 order by placed desc, title limit 50 $$;

create function api.team_totals(team text) returns setof totals stable language sql as $$
  select * from totals where team = $1 $$;

-- The page chooses the id, so it can move a card before the answer has arrived.
create function api.add_card(id uuid, team text, title text, points int) returns void language sql as $$
  insert into cards (id, team, title, points) values (id, team, title, points) $$;

create function api.move_card(id uuid, stage stage) returns void language plpgsql as $$
declare
  card cards;
begin
  update cards c set stage = move_card.stage, placed = now() where c.id = move_card.id returning * into card;
  if not found then
    raise 'The card has been deleted.';
  elsif card.points > 13 then
    raise 'Split "%" first: a card in progress has at most 13 points.', card.title;
  end if;
end $$;

create function api.delete_card(id uuid) returns void language sql as $$
  delete from cards where id = $1 $$;
