"""Procrastinate's workers process jobs while nodes are killed: no job is lost, and the view of the counts is right.

    check.py [--jobs N] [--kills N] FOLDER HOST:PORT=PID ...

PGHOST, PGPORT, PGUSER and PGDATABASE name a balancer in front of three new nodes. The arguments are an empty folder,
and the SQL address and process of each node. The application is that of docs/guides/procrastinate.md.

The jobs are deferred in batches of equal size. The first batch runs without faults. Each kill takes two more: a node
is killed during one, and rejoins during the next. So all kills hit the work, however fast the machine is.
"""

import argparse
import itertools
import signal
import sys
from contextlib import closing
from pathlib import Path

import guide
from nodes import Nodes, Role
from session import query
from workload import Workload

# At most a quarter of a batch is in the queue, and that has to keep several workers busy.
BATCH_JOBS_MIN = 20

# Triggers write these events. A job that finishes after it was put back as stalled gets `cancelled` for `succeeded`.
JOBS_WITH_WRONG_EVENTS = """
    select job.id, array_agg(event.type::text order by event.id)
    from procrastinate_jobs job left join procrastinate_events event on event.job_id = job.id
    where job.task_name = %s
    group by job.id
    having count(*) filter (where type = 'deferred') <> 1
        or count(*) filter (where type in ('succeeded', 'cancelled')) <> 1
        or count(*) filter (where type = 'started') <> count(*) filter (where type in ('deferred_for_retry', 'succeeded'))
"""


def main() -> None:
    arguments = parse_arguments()
    # Stop the workers and the restarted nodes after SIGTERM, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    guide.follow(arguments.folder)
    query("delete from procrastinate_jobs; delete from receipts")
    batch_jobs = arguments.jobs // (2 * arguments.kills + 1)
    with closing(Nodes(arguments.nodes)) as nodes:
        with closing(Workload(arguments.folder, backlog_jobs_max=batch_jobs // 4)) as workload:
            work_without_faults(workload, arguments.jobs - 2 * arguments.kills * batch_jobs)
            for role in itertools.islice(itertools.cycle(Role), arguments.kills):
                kill_and_restart(nodes, role, workload, batch_jobs)
            workload.wait_until_drained()
        check_jobs(workload.job_ids, arguments.jobs)
        check_observations(workload, arguments.kills)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=10_000)
    parser.add_argument("--kills", type=int, default=2 * len(Role))
    parser.add_argument("folder", type=Path)
    parser.add_argument("nodes", nargs=3, metavar="HOST:PORT=PID")
    arguments = parser.parse_args()
    if arguments.kills < 1 or arguments.jobs < BATCH_JOBS_MIN * (2 * arguments.kills + 1):
        parser.error(f"the check needs at least one kill, and {BATCH_JOBS_MIN} * (2 * kills + 1) jobs")
    return arguments


def work_without_faults(workload: Workload, jobs: int) -> None:
    """Procrastinate does not retry after 40001, so a conflict would end a worker. The supervisor must not hide that."""
    workload.add_batch(jobs)
    workload.wait_until(lambda: workload.succeeded >= jobs or workload.worker_exits > 0, "the first batch")
    assert workload.worker_exits == 0, f"a worker has exited before any node was killed: {workload.worker_errors()}"


def kill_and_restart(nodes: Nodes, role: Role, workload: Workload, batch_jobs: int) -> None:
    victim = nodes.find(role)
    first = workload.jobs_requested
    workload.add_batch(batch_jobs)
    workload.wait_until(lambda: len(workload.job_ids) >= first + batch_jobs // 3, "a third of the batch")
    victim.kill()
    deferred, succeeded = len(workload.job_ids), workload.succeeded
    print(f"killed {victim.sql_addr}, {role.value}: {deferred} jobs deferred, {succeeded} succeeded")
    assert deferred < workload.jobs_requested, "the kill came after the batch"

    # More jobs than existed at the kill: the two other nodes have accepted jobs, run them and answered samples.
    workload.wait_until(lambda: workload.succeeded > max(deferred, first + batch_jobs * 3 // 4), "jobs on two nodes")
    victim.restart()
    workload.add_batch(batch_jobs)
    workload.wait_until(nodes.are_ready, f"{victim.sql_addr} to rejoin")
    workload.wait_until(lambda: len(workload.job_ids) == workload.jobs_requested, "the rest of the batch")


def check_jobs(job_ids: list[int], jobs: int) -> None:
    """A deferral with an unknown outcome was repeated, so an order can have further jobs besides the acknowledged one."""
    assert len(job_ids) == jobs
    rows = query("select id, (args->>'order')::int, status from procrastinate_jobs where task_name = %s", guide.TASK)
    orders = {job_id: order for job_id, order, _ in rows}
    lost = [job_id for order, job_id in enumerate(job_ids) if orders.get(job_id) != order]
    assert not lost, f"acknowledged jobs are lost: {lost}"
    unfinished = [(job_id, status) for job_id, _, status in rows if status != "succeeded"]
    assert not unfinished, f"jobs have not succeeded: {unfinished}"
    different = set(range(jobs)) ^ {order for (order,) in query("select order_id from receipts")}
    assert not different, f"the orders and the receipts differ in {sorted(different)}"
    wrong_events = query(JOBS_WITH_WRONG_EVENTS, guide.TASK)
    assert not wrong_events, f"triggers have not fired once for each change: {wrong_events}"
    [(retries,)] = query("select count(*) from procrastinate_events where type = 'deferred_for_retry'")
    print(f"{jobs} jobs have succeeded; {len(rows) - jobs} were deferred twice, and there were {retries} retries")


def check_observations(workload: Workload, kills: int) -> None:
    busy = {(sample["todo"], sample["doing"], sample["succeeded"]) for sample in workload.samples if sample["todo"] and sample["doing"]}
    errors = workload.worker_errors()
    print(f"the view was right in {len(workload.samples)} samples, which show {len(busy)} states with waiting and running jobs")
    print(f"workers have exited {workload.worker_exits} times, and have logged {errors}")
    assert len(busy) >= 5 * kills, "too few samples show work in progress"
    assert errors, "no worker has noticed a kill"
    assert "InternalError_" not in errors, "a worker has got XX000"


if __name__ == "__main__":
    main()
