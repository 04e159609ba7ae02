//! Workers of job queues that take advisory locks: GoodJob and Que. Each job is done by one of
//! them, and none is left.
//!
//! `tests/sql/queue_*.slt` has the statements of more queues, for one session.

use futures::future::join_all;
use harness::Sql;

use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, column, run};

const JOBS: usize = 40;

/// A queue that locks a job, looks whether somebody else has done it meanwhile, and does it.
struct Queue {
    table: &'static str,
    /// Locks the next job that nobody has, and returns its id.
    fetch: &'static str,
    /// Both with `$1` for the id.
    is_there: &'static str,
    finish: &'static str,
    unlock: &'static str,
}

const GOOD_JOB: Queue = Queue {
    table: "create table good_jobs (id uuid primary key, active_job_id uuid, priority int, created_at timestamp, finished_at timestamp);
        insert into good_jobs select md5(i::text)::uuid, md5(i::text)::uuid, i % 3, '2020-01-01' from generate_series(1, 40) i",
    fetch: "select good_jobs.id from good_jobs where good_jobs.id in (
        with rows as materialized (
            select good_jobs.id, good_jobs.active_job_id from good_jobs
            where good_jobs.finished_at is null order by priority desc nulls last, good_jobs.created_at asc
        )
        select rows.id from rows
        where pg_try_advisory_lock(('x' || substr(md5('good_jobs' || '-' || rows.active_job_id::text), 1, 16))::bit(64)::bigint)
        limit 1
    ) order by priority desc nulls last, good_jobs.created_at asc",
    is_there: "select count(*) from good_jobs where finished_at is null and id = '$1'",
    finish: "update good_jobs set finished_at = now() where id = '$1'",
    unlock: "select pg_advisory_unlock(('x' || substr(md5('good_jobs-$1'), 1, 16))::bit(64)::bigint)",
};

const QUE: Queue = Queue {
    table: "create table que_jobs (priority int, run_at timestamptz, job_id bigint, primary key (priority, run_at, job_id));
        insert into que_jobs select i % 3, '2020-01-01', i from generate_series(1, 40) i",
    fetch: "with recursive jobs as (
        select (j).*, pg_try_advisory_lock((j).job_id) as locked
        from (
            select j from que_jobs as j
            where run_at <= now() order by priority, run_at, job_id limit 1
        ) as t1
        union all (
            select (j).*, pg_try_advisory_lock((j).job_id) as locked
            from (
                select (
                    select j from que_jobs as j
                    where run_at <= now()
                        and (priority, run_at, job_id) > (jobs.priority, jobs.run_at, jobs.job_id)
                    order by priority, run_at, job_id limit 1
                ) as j
                from jobs where jobs.job_id is not null limit 1
            ) as t1
        )
    )
    select job_id from jobs where locked limit 1",
    is_there: "select count(*) from que_jobs where job_id = $1",
    finish: "delete from que_jobs where job_id = $1",
    unlock: "select pg_advisory_unlock($1)",
};

/// Does jobs until all are done. Returns how many it has done.
async fn work(sql: &Sql, queue: &Queue) -> usize {
    let mut done = 0;
    loop {
        let id = column(sql, queue.fetch).await;
        if id.is_empty() {
            if column(sql, "select count(*) from done").await == JOBS.to_string() {
                return done;
            }
            // Others have locked the rest.
            continue;
        }
        let with_id = |text: &str| text.replace("$1", &id);
        if column(sql, &with_id(queue.is_there)).await == "1" {
            // A second worker with this job would find its id taken.
            let note = format!("insert into done values ('{id}')");
            sql.run(&note).await.expect("nobody has done the job");
            sql.run(&with_id(queue.finish)).await.expect("finish");
            done += 1;
        }
        assert_eq!(column(sql, &with_id(queue.unlock)).await, "t", "{id}");
    }
}

async fn share(workers: &[Sql], queue: &Queue) {
    let sql = &workers[0];
    sql.run(queue.table).await.expect("jobs");
    sql.run("create table done (id text primary key)")
        .await
        .expect("a table");
    let done = join_all(workers.iter().map(|sql| work(sql, queue))).await;
    assert_eq!(done.iter().sum::<usize>(), JOBS, "{done:?}");
    assert_eq!(column(sql, "select count(*) from pg_locks").await, "0");
    sql.run("drop table done").await.expect("drop");
}

#[test]
#[ignore = "slow"]
fn workers_with_advisory_locks_do_each_job_once() {
    run(async {
        let node = Node::start();
        let mut workers = vec![];
        for _ in 0..6 {
            workers.push(node.sql().await);
        }
        for queue in [&GOOD_JOB, &QUE] {
            share(&workers, queue).await;
        }
    });
}

#[test]
#[ignore = "slow"]
fn workers_with_advisory_locks_work_on_all_nodes() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let mut workers = sessions(&mesh).await;
        workers.extend(sessions(&mesh).await);
        for queue in [&GOOD_JOB, &QUE] {
            share(&workers, queue).await;
        }
    });
}
