"""Compares the processor time that three nodes spend on a transaction with that of PostgreSQL and two standbys.

A commit of PostgreSQL waits for one of the standbys, so both systems acknowledge it after two of three disks have it.
All systems run at the same time and take turns. The time of the clients does not count.
"""

import argparse
import os
import re
import shutil
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from releases import (
    INSERT,
    SQL_PORT,
    Environment,
    Workload,
    environment,
    load,
    transactions,
)

POSTGRES = Path(os.environ.get("PG_BIN", "/usr/lib/postgresql/15/bin"))
# PostgreSQL refuses to run as root.
OWNER = "postgres" if os.geteuid() == 0 else None
WORKLOADS = [Workload("INSERT", 3, 1, INSERT), Workload("pgbench's own, scale 10", 3, 18, scale=10)]


def run_as_owner(program: str, *arguments: str | Path) -> None:
    subprocess.run([POSTGRES / program, *arguments], user=OWNER, cwd="/", check=True, stdout=subprocess.DEVNULL)


@contextmanager
def postgres(network: int, workload: Workload) -> Iterator[Environment]:
    """Starts a primary with the workload's tables, and its standbys."""
    hosts = [f"127.0.{network}.{server + 1}" for server in range(workload.nodes)]
    pids = []
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        if OWNER:
            shutil.chown(folder, OWNER)
        primary = f"host={hosts[0]} port={SQL_PORT} user=clusterd"
        for host in hosts:
            data = folder / host
            if host == hosts[0]:
                run_as_owner("initdb", "--auth=trust", "--username=clusterd", "--locale=C", data)
            else:
                run_as_owner("pg_basebackup", "-d", primary, "-D", data, "--write-recovery-conf", "--checkpoint=fast")
            settings = f"-h {host} -p {SQL_PORT} -k '' -c synchronous_standby_names='any 1 (*)'"
            run_as_owner("pg_ctl", "start", "-D", data, "-l", data / "log", "-o", settings)
            stack.callback(run_as_owner, "pg_ctl", "stop", "-D", data, "--mode=immediate")
            pids.append(int((data / "postmaster.pid").read_text().split()[0]))
        run_as_owner("psql", "-qXc", "create database clusterd", f"{primary} dbname=postgres")
        load(hosts[0], workload)
        yield Environment(hosts[:1], pids)


def processor_seconds(pid: int) -> float:
    """The processor time of a process and of its children, including those that have ended."""
    try:
        user_to_children_system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    except (FileNotFoundError, ProcessLookupError):
        return 0
    own = sum(map(int, user_to_children_system)) / os.sysconf("SC_CLK_TCK")
    return own + sum(processor_seconds(int(child)) for child in children)


@dataclass
class Subject:
    name: str
    servers: Environment
    rates: list[float] = field(default_factory=list)
    costs: list[float] = field(default_factory=list)

    def measure(self, workload: Workload, script: Path, seconds: int) -> None:
        before = sum(map(processor_seconds, self.servers.pids))
        count, rate = transactions(self.servers.hosts, workload, script, seconds)
        self.costs.append((sum(map(processor_seconds, self.servers.pids)) - before) / count)
        self.rates.append(rate)


def compare(binaries: list[Path], workload: Workload, rounds: int, seconds: int) -> Iterator[str]:
    with ExitStack() as stack:
        reference = Subject("PostgreSQL", stack.enter_context(postgres(1, workload)))
        subjects = [reference]
        for network, binary in enumerate(binaries, 2):
            subjects.append(Subject(str(binary), stack.enter_context(environment(binary, network, workload))))
        script = Path(stack.enter_context(tempfile.TemporaryDirectory()), "script.sql")
        script.write_text(workload.script)
        for turn in range(rounds):
            for subject in reversed(subjects) if turn % 2 else subjects:
                subject.measure(workload, script, seconds)
    for subject in subjects:
        ratio = statistics.median(own / other for own, other in zip(subject.costs, reference.costs, strict=True))
        yield (
            f"| {workload.name} | {workload.clients} | {subject.name} | {statistics.median(subject.rates):.0f}/s "
            f"| {statistics.median(subject.costs) * 1e6:.0f} us | {ratio:.2f}x |"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, nargs="+")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--only", default="", help="a regular expression for the name of the transaction")
    options = parser.parse_args()
    print("| transaction | clients | system | rate | processor time | ratio |\n|---|---|---|---|---|---|")
    for workload in WORKLOADS:
        if re.search(options.only, workload.name):
            print(*compare(options.binaries, workload, options.rounds, options.seconds), sep="\n", flush=True)


if __name__ == "__main__":
    main()
