"""Writes and view reads through the Service, beside a scenario."""

import itertools
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import psycopg
from cluster import wait
from release import Release

INTERVAL_SECONDS = 0.2


class Load:
    """Inserts a row, and expects a materialized view to count all acknowledged rows at once."""

    def __init__(self, release: Release, cluster: str) -> None:
        self.release = release
        self.table = f"load_{uuid.uuid4().hex[:6]}"
        self.acknowledged: set[int] = set()
        self.read_times: list[float] = []
        self.errors: list[str] = []
        self.stop = threading.Event()
        release.sql(f"create table {self.table} (id int primary key)")
        release.sql(f"create materialized view {self.table}_count in cluster {cluster} as select count(*) from {self.table}")

    def run(self) -> None:
        attempts = 0
        while not self.stop.wait(INTERVAL_SECONDS):
            try:
                with self.release.connect() as connection:
                    while not self.stop.wait(INTERVAL_SECONDS):
                        attempts += 1
                        connection.execute(f"insert into {self.table} values ({attempts})")
                        self.acknowledged.add(attempts)
                        (row,) = connection.execute(f"select count from {self.table}_count")
                        assert len(self.acknowledged) <= row["count"] <= attempts, f"{row} of {len(self.acknowledged)} acknowledged rows"
                        self.read_times.append(time.monotonic())
            except psycopg.OperationalError as error:
                self.errors.append(str(error).splitlines()[0])

    def check(self, pause_seconds_max: float) -> None:
        lost = self.acknowledged - {row["id"] for row in self.release.sql(f"select id from {self.table}")}
        pause = max(later - earlier for earlier, later in itertools.pairwise(self.read_times))
        print(f"    {len(self.acknowledged)} rows, longest pause {pause:.1f} s, {len(self.errors)} errors {set(self.errors) or ''}")
        assert not lost, f"acknowledged rows are lost: {sorted(lost)}"
        assert pause <= pause_seconds_max, f"no answer for {pause:.1f} s"


@contextmanager
def load(release: Release, cluster: str = "quickstart", pause_seconds_max: float = 20) -> Iterator[Load]:
    """The block begins when the view has answered, and ends when it has answered again."""
    client = Load(release, cluster)
    with ThreadPoolExecutor() as threads:
        running = threads.submit(client.run)

        def wait_for_answer() -> None:
            answers = len(client.read_times)
            wait("an answer of the view", lambda: running.done() or len(client.read_times) > answers)

        try:
            wait_for_answer()
            yield client
            wait_for_answer()
        finally:
            client.stop.set()
        running.result()
    client.check(pause_seconds_max)
    release.sql(f"drop table {client.table} cascade")


@contextmanager
def sized_cluster(release: Release, factor: int = 1, size: str = "small") -> Iterator[None]:
    """The CLUSTER c, which must leave nothing behind."""
    release.sql(f"create cluster c (size '{size}', replication factor {factor})")
    yield
    release.sql("drop cluster c cascade")
    release.wait_for_pool(0)


def expect_answers(release: Release) -> None:
    with load(release, "c"):
        pass
