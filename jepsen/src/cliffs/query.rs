//! The shapes of the queries. Each has only one right answer.

use std::fmt;

use super::condition::Drawer;
use super::schema::CHAIN;
use crate::random::dice::Dice;

/// `P` is a table and `C` its child, with the aliases `p` and `c`. The placeholders are drawn where they
/// occur: `<few p>` and `<many p>` are conditions, `<any p>` is either, `<order p>` is a total order,
/// `<page>` is LIMIT and OFFSET, `<n>` a small number, `<id>` an id of `P` and `<at>` one of its times.
const SHAPES: [(&str, &str); 40] = [
    ("filter", "select c.id from C c where <few c>"),
    (
        "count",
        "select count(*), min(c.name) from C c where <few c>",
    ),
    (
        "page",
        "select c.id, c.name from C c where <any c> order by <order c> <page>",
    ),
    (
        "keyset",
        "select p.id from P p where (p.at, p.id) < (<at>, <id>) and <many p> order by p.at desc, p.id desc <page>",
    ),
    (
        "keyset by or",
        "select p.id from P p where p.score > 500 or p.score = 500 and p.id > <id> order by p.score, p.id <page>",
    ),
    (
        "extremes",
        "select min(c.at), max(c.at) from C c where <any c>",
    ),
    ("exists", "select exists (select from C c where <any c>)"),
    (
        "with ties",
        "select c.id from C c where <many c> order by c.at desc fetch first 3 rows with ties",
    ),
    (
        "distinct page",
        "select distinct c.owner from C c order by 1 limit <n>",
    ),
    (
        "distinct on",
        "select distinct on (c.owner) c.id from C c where <few c> order by c.owner, c.at desc",
    ),
    (
        "page of groups",
        "select c.owner, count(*) from C c where <many c> group by 1 order by 1 <page>",
    ),
    (
        "numbered page",
        "select c.id, row_number() over (order by c.at desc) from C c where <any c> order by c.at desc <page>",
    ),
    (
        "running sum",
        "select c.id, sum(c.score) over (order by c.id) from C c where <many c> order by c.id <page>",
    ),
    (
        "ranks",
        "select id from (select c.id, c.owner, row_number() over (partition by c.owner order by c.at desc) r from C c) c where r <= 2 and owner in (<id>, <id>)",
    ),
    (
        "union page",
        "select id, at from (select p.id, p.at from P p where <any p> union all select c.id, c.at from C c where <any c>) u order by at desc, id <page>",
    ),
    (
        "join from parent",
        "select p.id, c.id from P p join C c on c.parent = p.id where <few p>",
    ),
    (
        "join from child",
        "select p.id, c.id from P p join C c on c.parent = p.id where <few c> and <many p>",
    ),
    (
        "page of a join",
        "select p.name, c.id from C c join P p on c.parent = p.id where <any c> and <many p> order by <order c> <page>",
    ),
    (
        "page of parents",
        "select p.id, c.id from P p join C c on c.parent = p.id where <any p> order by <order p>, c.id <page>",
    ),
    (
        "three tables",
        "select p.id, c.id, u.name from P p join C c on c.parent = p.id join users u on u.id = c.owner where <few p>",
    ),
    (
        "left join",
        "select p.id, c.id from P p left join C c on c.parent = p.id and <many c> where <few p>",
    ),
    (
        "page of a left join",
        "select c.id, p.name, u.name from C c left join P p on c.parent = p.id left join users u on u.id = c.owner where <any c> order by <order c> <page>",
    ),
    (
        "page of counts",
        "select p.id, count(c.id) from P p left join C c on c.parent = p.id where <any p> group by p.id order by <order p> <page>",
    ),
    (
        "exists over a join",
        "select exists (select from P p join C c on c.parent = p.id where <any p> and <many c>)",
    ),
    (
        "limit over a join",
        "select count(*) from (select from P p join C c on c.parent = p.id where <many p> limit <n>) s",
    ),
    (
        "semijoin",
        "select p.id from P p where <any p> and exists (select from C c where c.parent = p.id and <many c>) order by <order p> <page>",
    ),
    (
        "antijoin",
        "select p.id from P p where <any p> and not exists (select from C c where c.parent = p.id and c.score < 300) order by <order p> <page>",
    ),
    (
        "in a subquery",
        "select p.id from P p where p.id in (select c.parent from C c where <few c>)",
    ),
    (
        "in a page",
        "select c.id from C c where c.parent in (select p.id from P p where <many p> order by <order p> <page>)",
    ),
    (
        "scalar subquery",
        "select p.id, (select max(c.at) from C c where c.parent = p.id) from P p where <any p> order by <order p> <page>",
    ),
    (
        "newest children",
        "select p.id, c.id from P p, lateral (select c.id from C c where c.parent = p.id order by c.at desc limit <n>) c where <few p>",
    ),
    (
        "page with newest children",
        "select p.id, c.id from (select * from P p where <any p> order by <order p> <page>) p left join lateral (select c.id from C c where c.owner = p.owner order by c.at desc limit 1) c on true",
    ),
    (
        "nested page",
        "select u.id, (select json_agg((select json_agg((select name from users where id = c.owner) order by c.id) from comments c where c.parent = p.id) order by p.id) from posts p where p.owner = u.id)::jsonb from users u order by u.id <page>",
    ),
    (
        "join by a range",
        "select p.id, c.id from P p join C c on c.at between p.at - interval '2 min' and p.at where <few p>",
    ),
    (
        "join by a key and a range",
        "select p.id, c.id from P p join C c on c.owner = p.owner and c.at > p.at join users u on u.id = c.owner where <few p>",
    ),
    (
        "join by a list",
        "select p.id, c.id from P p join C c on c.id = any (p.tags) where <few p>",
    ),
    (
        "join by containment",
        "select p.id, c.id from P p join C c on c.tags @> array[p.score] where p.id in (<id>, <id>)",
    ),
    (
        "join by or",
        "select p.id, c.id from P p join C c on c.parent = p.id or c.id = p.id where p.id in (<id>, <id>)",
    ),
    (
        "with query",
        "with recent as (select * from P p where <any p> order by <order p> <page>) select r.id, count(c.id) from recent r left join C c on c.parent = r.id group by 1",
    ),
    (
        "recursion",
        "with recursive t (id, depth) as (select id, 0 from P p where id = <id> union all select c.id, depth + 1 from t join C c on c.parent = t.id where depth < 2) select id from t",
    ),
];

pub struct Query {
    pub shape: &'static str,
    pub text: String,
    pub params: Vec<String>,
}

impl Query {
    pub fn draw(dice: &mut Dice) -> Query {
        let (shape, template) = *dice.pick(&SHAPES);
        let parent = dice.index(CHAIN.len() - 1);
        let (p, c) = (CHAIN[parent], CHAIN[parent + 1]);
        let template = template
            .replace(" P ", &format!(" {} ", p.name))
            .replace(" C ", &format!(" {} ", c.name));
        let (mut drawer, mut text, mut rest) = (Drawer::new(dice), String::new(), &*template);
        while let Some((before, kind, after)) = next_placeholder(rest) {
            let (kind, alias) = kind.split_once(' ').unwrap_or((kind, "p"));
            let table = if alias == "p" { p } else { c };
            text += before;
            text += &match kind {
                "few" => drawer.selective(table, alias),
                "any" if drawer.dice.chance(40) => drawer.selective(table, alias),
                "any" | "many" => drawer.broad(table, alias),
                "order" => drawer
                    .dice
                    .pick(&ORDERS)
                    .replace("t.", &format!("{alias}.")),
                "page" if drawer.dice.chance(25) => {
                    format!(
                        "limit {} offset {}",
                        drawer.number(1, 30),
                        drawer.number(1, 60)
                    )
                }
                "page" => format!("limit {}", drawer.number(1, 100)),
                "n" => drawer.number(1, 10),
                "id" => drawer.id(table),
                "at" => drawer.moment(table),
                other => unreachable!("a shape has the placeholder {other}"),
            };
            rest = after;
        }
        Query {
            shape,
            text: text + rest,
            params: drawer.into_params(),
        }
    }
}

const ORDERS: [&str; 6] = [
    "t.id",
    "t.id desc",
    "t.at desc",
    "t.at, t.id",
    "t.score desc, t.id desc",
    "t.name",
];

/// The text before a placeholder, its content, and the text after it.
fn next_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    let mut opening = text.match_indices('<').map(|(at, _)| at);
    let at = opening.find(|at| text[at + 1..].starts_with(char::is_alphabetic))?;
    let (kind, after) = text[at + 1..].split_once('>')?;
    Some((&text[..at], kind, after))
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} -- {} {:?}", self.text, self.shape, self.params)
    }
}
