//! Functions with exception handlers around their writes, and functions that run as their owner.
//!
//! A handler that saw a conflict would give an answer that no serial order gives. Handlers may catch
//! a deadlock, so WHEN OTHERS follows a handler that raises it again.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::Rows;
use crate::interleave::query::Query;
use crate::interleave::step::Step;

pub static WALLETS: Theme = Theme {
    name: "wallets",
    schema: "create table wallet (id int primary key, coins int check (coins >= 0)); \
             create table receipt (wallet int, payer text); \
             create function coins_of(w int) returns int stable language plpgsql as $$ begin \
               return (select coins from wallet where id = w); end $$; \
             create function open_wallet(w int) returns text language plpgsql as $$ begin \
               insert into wallet values (w, 1); return 'opened'; \
               exception when unique_violation then return 'exists'; end $$; \
             create function deposit(w int, n int) returns int language plpgsql as $$ begin \
               for attempt in 1..3 loop \
                 update wallet set coins = coins + n where id = w; \
                 if found then return attempt; end if; \
                 begin insert into wallet values (w, n); return 0; \
                 exception when unique_violation then raise notice 'again'; end; \
               end loop; return -1; end $$; \
             create function transfer(giver int, taker int) returns text language plpgsql as $$ \
             begin \
               update wallet set coins = coins + 1 where id = taker; \
               update wallet set coins = coins - 1 where id = giver; return 'moved'; \
               exception when deadlock_detected then raise; when others then return sqlstate; \
             end $$; \
             create function withdraw(w int, payer text) returns text security definer \
             language plpgsql as $$ begin \
               insert into receipt values (w, payer); \
               update wallet set coins = coins - 1 where id = w; return current_user; end $$; \
             create function pay(w int) returns text security definer language plpgsql as $$ \
             declare banker text; begin \
               begin banker := withdraw(w, current_user); \
               exception when check_violation then banker := 'nobody'; end; \
               begin delete from wallet; \
               exception when insufficient_privilege then raise notice 'refused'; end; \
               return current_user || ' through ' || banker; end $$; \
             do $$ begin create role interleave_clerk; \
               exception when duplicate_object then null; end $$; \
             grant usage on schema interleave to interleave_clerk; \
             alter function pay owner to interleave_clerk",
    indexes: &["wallet (coins)", "receipt (wallet)"],
    reset: "delete from wallet; delete from receipt; insert into wallet values (1, 1), (2, 1)",
    state: "select 'wallet', * from wallet order by id; \
            select 'receipt', * from receipt order by wallet, payer",
    violations: Some("select 'another payer', * from receipt where payer <> 'interleave_clerk'"),
    provokes_errors: false,
    has_ddl: false,
    read,
    write,
};

fn read(draw: &mut Draw) -> Step {
    let key = draw.key();
    match draw.below(6) {
        0 | 1 => Step::read(format!("select current_user, coins_of({key})")),
        2 => Step::read("select count(*) from receipt"),
        // A caught error tells as much as a query.
        3 => open_wallet(key),
        _ => draw.query(Query::by_key("wallet", "id, coins", key)),
    }
}

fn write(draw: &mut Draw) -> Step {
    let (key, other) = (draw.key(), draw.key());
    let row = Rows::Key(key);
    match draw.below(12) {
        0 | 1 => open_wallet(draw.pick(&[key, 3])),
        2..5 => {
            let key = draw.pick(&[key, 3]);
            Step::new(format!("select deposit({key}, :last + 1)")).writing("wallet", Rows::Key(key))
        }
        5..8 => Step::new(format!("select transfer({key}, {other})"))
            .updating("wallet", row)
            .updating("wallet", Rows::Key(other)),
        8..10 => Step::new(format!("select pay({key}), current_user")).updating("wallet", row),
        10 => Step::new(format!("delete from wallet where id = {key}")).writing("wallet", row),
        _ => Step::new("insert into wallet values (3, 0)").writing("wallet", Rows::Key(3)),
    }
}

fn open_wallet(id: u32) -> Step {
    Step::new(format!("select open_wallet({id})")).writing("wallet", Rows::Key(id))
}
