//! The usual policies and pages of a team board. Tests check their rows, and `bench pages` their cost.
//!
//! User `u` owns the cards with `id % users = u`, and belongs to team `u / 4` with three others.

/// A user with cards, and one who shares nothing with that user.
pub const USER: usize = 9;
pub const STRANGER: usize = 500;

/// A policy for `cards`, and a query under it. `TEAM` stands for the user's team.
pub struct Idiom {
    pub name: &'static str,
    policy: &'static str,
    query: &'static str,
}

const OWN: &str = "owner = user_id()";
const OF_TEAM: &str = "team in (select team from members where member = user_id())";
const NEWEST: &str = "select id, title from cards order by created desc, id desc limit 20";
const TEAM_PAGE: &str =
    "select id, title from cards where team = TEAM order by created desc, id desc limit 20";

const fn idiom(name: &'static str, policy: &'static str, query: &'static str) -> Idiom {
    Idiom {
        name,
        policy,
        query,
    }
}

pub const IDIOMS: &[Idiom] = &[
    idiom("own rows", OWN, "select id, title from cards"),
    idiom(
        "own newest by id",
        OWN,
        "select id from cards order by id desc limit 20",
    ),
    idiom("own newest by time", OWN, NEWEST),
    idiom("own count", OWN, "select count(*), sum(points) from cards"),
    idiom(
        "own search",
        OWN,
        "select id from cards where title ilike '%card%' order by title desc limit 10",
    ),
    idiom(
        "own second page",
        OWN,
        "select id from cards where id > 2000 order by id limit 10",
    ),
    idiom("team page", OF_TEAM, TEAM_PAGE),
    idiom("feed of all teams", OF_TEAM, NEWEST),
    idiom(
        "team totals",
        OF_TEAM,
        "select stage, count(*) from cards where team = TEAM group by stage",
    ),
    idiom(
        "team page by EXISTS",
        "exists (select from members m where m.team = cards.team and member = user_id())",
        TEAM_PAGE,
    ),
    idiom(
        "team page by a definer function",
        "team in (select my_teams())",
        TEAM_PAGE,
    ),
    idiom(
        "teams of an array",
        "team = any (array(select team from members where member = user_id()))",
        NEWEST,
    ),
    idiom(
        "mine or my team's",
        "owner = user_id() or team in (select team from members where member = user_id())",
        "select id from cards",
    ),
    idiom(
        "newest of mine or my team's",
        "owner = user_id() or exists (select from members m where m.team = cards.team and member = user_id())",
        NEWEST,
    ),
    idiom(
        "mine or shared with me",
        "owner = user_id() or id in (select card from shares where member = user_id())",
        NEWEST,
    ),
    idiom("the team of a definer function", "team = my_team()", NEWEST),
    idiom(
        "mine unless a function says admin",
        "owner = user_id() or is_admin()",
        NEWEST,
    ),
    idiom(
        "mine unless a subquery says admin",
        "owner = user_id() or exists (select from users where id = user_id() and name = 'admin')",
        NEWEST,
    ),
    idiom("mine or public", "owner = user_id() or is_public", NEWEST),
    idiom(
        "teams of an organization",
        "team in (select t.id from teams t join teams own on own.org = t.org join members m on m.team = own.id where member = user_id())",
        TEAM_PAGE,
    ),
    idiom(
        "published by now",
        "owner = user_id() and created <= now()",
        NEWEST,
    ),
    idiom(
        "the last year",
        "owner = user_id() and created > now() - interval '1 year'",
        "select id from cards",
    ),
    idiom(
        "memberships that expire",
        "team in (select team from members where member = user_id() and (until is null or until > now()))",
        TEAM_PAGE,
    ),
    idiom(
        "page with names",
        OF_TEAM,
        "select c.id, u.name from cards c left join users u on u.id = c.owner where team = TEAM order by created desc, c.id desc limit 20",
    ),
    idiom(
        "page with counts",
        OWN,
        "select id, (select count(*) from shares where card = cards.id) from cards order by created desc, id desc limit 20",
    ),
    idiom(
        "one card",
        OF_TEAM,
        "select title, points from cards where id = 9",
    ),
];

impl Idiom {
    /// The statement that makes this the policy of `cards`.
    pub fn setup(&self) -> String {
        format!("alter policy visible on cards using ({})", self.policy)
    }

    pub fn query(&self, user: usize) -> String {
        self.query.replace("TEAM", &(user / 4).to_string())
    }
}

/// A new card of this user.
pub fn write_of(user: usize) -> String {
    format!(
        "insert into cards (owner, team, title, points) values ({user}, {}, 'new card', 1)",
        user / 4
    )
}

/// The tables with their rows. They need [`crate::jwt::setup`].
pub fn schema(users: usize, cards: usize) -> Vec<String> {
    const BATCH: usize = 250_000;
    let tables = format!(
        "create table users (id int primary key, name text not null);
         create table teams (id int primary key, org int not null);
         create table members (member int, team int, until timestamptz, primary key (member, team));
         create table shares (member int, card int, primary key (member, card));
         create table cards (id int generated by default as identity (start with {first}) primary key,
           owner int not null, team int not null, title text not null, points int not null, stage int not null default 0,
           is_public boolean not null default false, created timestamptz not null default now());
         create index on teams (org);
         create index on shares (card);
         create index on cards (owner);
         create index on cards (team, created);
         create index on cards (created) where is_public;
         insert into users select u, 'user ' || u from generate_series(0, {users} - 1) u;
         insert into teams select t, t / 3 from generate_series(0, {users} / 4) t;
         insert into members select u, u / 4, case when u % 2 = 1 then now() + '1 day' end from generate_series(0, {users} - 1) u;
         insert into shares select u, u + 17 from generate_series(0, {users} - 1) u;
         create function my_teams() returns setof int stable security definer language sql
           as 'select team from members where member = user_id()';
         create function my_team() returns int stable security definer language sql
           as 'select min(team) from members where member = user_id()';
         create function is_admin() returns boolean stable security definer language sql
           as 'select exists (select from users where id = user_id() and name = ''admin'')';
         alter table cards enable row level security;
         create policy visible on cards using (false);
         grant select on all tables in schema public to app_user",
        first = cards + 1
    );
    let batches = (1..=cards).step_by(BATCH).map(|from| {
        format!(
            "insert into cards select i, i % {users}, i % {users} / 4, 'card ' || i, i % 8, i % 3, i % 9973 = 0,
               now() - ({cards} - i) * interval '1 second' from generate_series({from}, {}) i",
            cards.min(from + BATCH - 1)
        )
    });
    [tables].into_iter().chain(batches).collect()
}
