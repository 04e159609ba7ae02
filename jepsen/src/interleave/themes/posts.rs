//! Triggers that run with their statement. A BEFORE trigger reads the table to number a post within
//! its topic, an AFTER trigger counts the posts, and a statement trigger keeps an audit.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::Rows;
use crate::interleave::query::Query;
use crate::interleave::step::{Step, When};

pub static POSTS: Theme = Theme {
    name: "posts",
    schema: "create table topic (id int primary key, posts int, posts_max int); \
             create table post (id int primary key, topic int, place int, likes int); \
             create table audit (post int, likes int); \
             create function place_post() returns trigger language plpgsql as $$ begin \
               select coalesce(max(place), 0) + 1 into new.place from post where topic = new.topic; \
               if new.place > (select posts_max from topic where id = new.topic) then \
                 raise exception 'the topic is full'; end if; \
               return new; end $$; \
             create trigger places before insert or update of topic on post \
               for each row execute function place_post(); \
             create function count_post() returns trigger language plpgsql as $$ begin \
               raise notice 'counting'; \
               if tg_op <> 'INSERT' then \
                 update topic set posts = posts - 1 where id = old.topic; end if; \
               if tg_op <> 'DELETE' then \
                 update topic set posts = posts + 1 where id = new.topic; end if; \
               return null; end $$; \
             create trigger counts after insert or delete or update of topic on post \
               for each row execute function count_post(); \
             create function audit_posts() returns trigger language plpgsql as $$ begin \
               insert into audit select id, likes from changed; return null; end $$; \
             create trigger audits after update on post referencing new table as changed \
               for each statement execute function audit_posts()",
    indexes: &["post (topic)", "post (topic, place)", "audit (post)"],
    reset: "delete from post; delete from topic; delete from audit; \
            insert into topic values (1, 0, 2), (2, 0, 3); \
            insert into post values (1, 1, null, 0), (2, 2, null, 0)",
    state: "select 'topic', * from topic order by id; select 'post', * from post order by id; \
            select 'audit', * from audit order by post, likes",
    violations: Some(
        "select 'a wrong count', id from topic \
         where posts <> (select count(*) from post where post.topic = topic.id) \
         union all select 'one place twice', topic from post \
         group by topic, place having count(*) > 1",
    ),
    provokes_errors: true,
    has_ddl: false,
    read,
    write,
};

fn read(draw: &mut Draw) -> Step {
    let key = draw.key();
    let query = match draw.below(6) {
        0 => return Step::read("select count(*) from audit"),
        1 => return Step::read(format!("select count(*) from post where topic = {key}")),
        2 => Query::by_key("post", "id, likes", key),
        _ => Query::by_key("topic", "id, posts", key),
    };
    draw.query(query)
}

fn write(draw: &mut Draw) -> Step {
    let (key, new, topic) = (draw.key(), draw.unique(), draw.pick(&[1, 1, 2]));
    let (row, insert) = (Rows::Key(key), |id| {
        format!("insert into post values ({id}, {topic}, null, 0)")
    });
    match draw.below(12) {
        0..3 => Step::new(insert(new) + " returning place")
            .writing("post", Rows::Key(new))
            .updating("topic", Rows::Key(topic)),
        3 => Step::new(insert(key) + " on conflict (id) do update set likes = post.likes + 1")
            .writing("post", row)
            .updating("topic", Rows::Key(topic)),
        4 | 5 => Step::new(format!("delete from post where id = {key}"))
            .writing("post", row)
            .updating("topic", Rows::Any)
            .conflict_free(When::AtLeast(1)),
        6 | 7 => Step::new(format!(
            "update post set topic = 3 - topic where id = {key} returning place"
        ))
        .updating("post", row)
        .updating("topic", Rows::Any),
        8 | 9 => Step::new(format!(
            "update post set likes = likes + :last + 1 where id = {key}"
        ))
        .updating("post", row)
        .conflict_free(When::AtLeast(1)),
        10 => Step::new(format!("delete from post where topic = {topic}"))
            .writing("post", Rows::Any)
            .updating("topic", Rows::Key(topic)),
        _ => Step::new(format!("update topic set posts_max = 1 where id = {topic}"))
            .updating("topic", Rows::Key(topic))
            .conflict_free(When::AtLeast(1)),
    }
}
