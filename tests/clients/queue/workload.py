"""The clients of the check, each with a thread: a producer, a supervisor for each worker, and a sampler of the view."""

import re
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import guide
import procrastinate
import psycopg
from session import connect, is_outage

WORKERS = 3
# Only with --verbose does a worker log the exception that ends it.
WORKER_COMMAND = ["procrastinate", "--verbose", "worker", "--concurrency=4"]
# With one job in each transaction, the producer is slower than the workers, and the queue stays empty.
DEFERRAL_JOBS_MAX = 5
POLL_SECONDS = 0.05
# Covers a batch on a slow machine, a failover, and the time after which the application retries stalled jobs.
WAIT_SECONDS_MAX = 180

VIEW_QUERY = "select task_name, status, jobs from job_counts"
TABLE_QUERY = "select task_name, status, count(*) from procrastinate_jobs group by task_name, status"


class Workload:
    def __init__(self, folder: Path, backlog_jobs_max: int) -> None:
        self.jobs_requested = 0
        # The acknowledged job of each order. Orders are numbered from 0.
        self.job_ids: list[int] = []
        # The counts of the task's jobs by status, each time that the view was compared with the table.
        self.samples: list[Counter[str]] = []
        self._folder = folder
        # Without this limit the producer would be done with a batch before the workers are busy with it.
        self._backlog_jobs_max = backlog_jobs_max
        self._exits = [0] * WORKERS
        self._stop = threading.Event()
        self._threads = ThreadPoolExecutor(WORKERS + 2)
        self._clients = [self._threads.submit(self._produce), self._threads.submit(self._sample)]
        self._clients += [self._threads.submit(self._supervise, worker) for worker in range(WORKERS)]

    @property
    def succeeded(self) -> int:
        return self.samples[-1]["succeeded"] if self.samples else 0

    @property
    def worker_exits(self) -> int:
        return sum(self._exits)

    def worker_errors(self) -> dict[str, int]:
        """How often each of psycopg's exceptions is in the logs of the workers."""
        logs = "".join(log.read_text() for log in self._folder.glob("worker-*.log"))
        return dict(Counter(re.findall(r"^psycopg(?:\.errors)?\.(\w+):", logs, re.MULTILINE)))

    def add_batch(self, jobs: int) -> None:
        self.jobs_requested += jobs

    def wait_until(self, condition: Callable[[], bool], what: str) -> None:
        """Also raises the exception of a client that has failed."""
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while not condition():
            for client in self._clients:
                if client.done():
                    client.result()
            assert time.monotonic() < deadline, f"waited in vain for {what}: {self.samples[-1:]}, {self.worker_errors()}"
            time.sleep(POLL_SECONDS)

    def wait_until_drained(self) -> None:
        self.wait_until(lambda: len(self.job_ids) == self.jobs_requested, "the producer")
        # The next sample may have begun before the last job was deferred.
        stale = len(self.samples) + 1
        self.wait_until(lambda: len(self.samples) > stale and self._backlog() == 0, "the last jobs")

    def close(self) -> None:
        self._stop.set()
        self._threads.shutdown()
        for client in self._clients:
            client.result()

    def _backlog(self) -> int:
        sample = self.samples[-1]
        return sample["todo"] + sample["doing"]

    def _produce(self) -> None:
        app = procrastinate.App(connector=procrastinate.SyncPsycopgConnector())
        with app.open():
            while not self._stop.is_set():
                first = len(self.job_ids)
                end = min(first + DEFERRAL_JOBS_MAX, self.jobs_requested, self.succeeded + self._backlog_jobs_max)
                if end <= first:
                    self._stop.wait(POLL_SECONDS)
                    continue
                try:
                    self.job_ids += app.configure_task(guide.TASK).batch_defer(*({"order": order} for order in range(first, end)))
                except procrastinate.exceptions.ConnectorException as error:
                    if not is_outage(error.__cause__):
                        raise

    def _supervise(self, worker: int) -> None:
        with (self._folder / f"worker-{worker}.log").open("a") as log:
            while not self._stop.is_set():
                with subprocess.Popen(WORKER_COMMAND, cwd=self._folder, env=guide.ENVIRONMENT, stdout=log, stderr=log) as process:
                    while process.poll() is None and not self._stop.wait(POLL_SECONDS):
                        pass
                    self._exits[worker] += process.returncode is not None
                    process.kill()

    def _sample(self) -> None:
        while not self._stop.wait(POLL_SECONDS):
            acknowledged = len(self.job_ids)
            try:
                # A new connection each time, so that all nodes answer.
                with connect() as connection, connection.transaction():
                    connection.execute("set transaction isolation level repeatable read, read only")
                    view = sorted(connection.execute(VIEW_QUERY))
                    table = sorted(connection.execute(TABLE_QUERY))
            except psycopg.Error as error:
                if not is_outage(error):
                    raise
                continue
            assert view == table, f"the view has {view}, but the table has {table}"
            sample = Counter({status: jobs for task, status, jobs in view if task == guide.TASK})
            assert sample.total() >= acknowledged, f"{acknowledged} jobs were acknowledged, but the view has {sample}"
            assert sample["succeeded"] >= self.succeeded, f"{self.succeeded} jobs had succeeded, but the view has {sample}"
            self.samples.append(sample)
