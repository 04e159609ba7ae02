"""Compares the transaction rates of two clusterd binaries under pgbench, and prints a Markdown table.

Both environments run at the same time and take turns, so that changes in the machine's speed affect both. A failed
transaction ends the run.
"""

import argparse
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

SQL_PORT, HTTP_PORT, MESH_PORT = 26875, 26876, 26877
SETUP = """
create table plain (k bigint, v text);
create table numbered (id bigserial primary key, v text);
create table counter (id int primary key, n bigint);
insert into counter values (1, 0)
"""
KEYED = """
create table keyed (id int primary key, k int, v text);
insert into keyed select g, -g, md5(g::text) from generate_series(1, 100000) g;
create index on keyed (k);
create materialized view keyed_view as select id, v from keyed
"""
LOOKUPS = {"primary key": "keyed where id = ", "index": "keyed where k = -", "key of a view": "keyed_view where id = "}
INSERT = "insert into plain values (:client_id, 'text');"
SERIAL = "insert into numbered (v) values ('text');"
INCREMENT = "update counter set n = n + 1 where id = 1;"
LOOKUP = "select n from counter where id = 1;"
BLOCK = f"begin;\nsavepoint s;\n{SERIAL[:-1]} returning id;\n{LOOKUP}\nrelease s;\ncommit;"
JOB = f"""{SERIAL}
begin;
delete from numbered where id = (select id from numbered order by id limit 1 for update skip locked);
commit;"""


@dataclass(frozen=True)
class Workload:
    name: str
    nodes: int
    clients: int
    script: str = ""
    # Without a script, pgbench runs its own at this scale.
    scale: int = 0
    setup: str = SETUP


WORKLOADS = [
    Workload("SELECT by key", 1, 64, LOOKUP),
    *(
        Workload(f"lookup by {name}", 1, clients, f"\\set n random(1, 100000)\nselect v from {rows}:n;", setup=KEYED)
        for name, rows in LOOKUPS.items()
        for clients in (1, 128)
    ),
    Workload("INSERT", 1, 1, INSERT),
    Workload("INSERT", 1, 128, INSERT),
    Workload("INSERT with a serial key", 1, 1, SERIAL),
    Workload("block with a savepoint, INSERT and SELECT", 1, 64, BLOCK),
    Workload("increment of one row", 1, 10, INCREMENT),
    Workload("pgbench's own, scale 1", 1, 16, scale=1),
    Workload("pgbench's own, scale 10", 1, 16, scale=10),
    Workload("INSERT with a serial key", 3, 1, SERIAL),
    Workload("INSERT with a serial key", 3, 64, SERIAL),
    Workload("increment of one row", 3, 64, INCREMENT),
    Workload("job queue with a serial key and SKIP LOCKED", 3, 16, JOB),
    Workload("pgbench's own, scale 1", 3, 16, scale=1),
]


@dataclass(frozen=True)
class Environment:
    # The hosts that take clients.
    hosts: list[str]
    pids: list[int]


def client(program: str, host: str, *arguments: str) -> list[str]:
    return [program, *arguments, f"host={host} port={SQL_PORT} user=clusterd dbname=clusterd sslmode=disable"]


def wait_until_ready(host: str) -> None:
    deadline = time.monotonic() + 60
    while subprocess.run(client("psql", host, "-Xc", "select 1"), capture_output=True, check=False).returncode:
        if time.monotonic() > deadline:
            raise TimeoutError(f"the node at {host} does not answer")
        time.sleep(0.1)


def load(host: str, workload: Workload) -> None:
    if workload.script:
        subprocess.run(client("psql", host, "-qXc", workload.setup), check=True)
    else:
        subprocess.run(client("pgbench", host, "-i", f"-s{workload.scale}"), capture_output=True, check=True)


@contextmanager
def environment(binary: Path, network: int, workload: Workload) -> Iterator[Environment]:
    """Starts new nodes with the workload's tables."""
    hosts = [f"127.0.{network}.{node + 1}" for node in range(workload.nodes)]
    token = subprocess.check_output([binary, "token", "new"], text=True, stderr=subprocess.DEVNULL).split()[0]
    peers = ",".join(f"{host}:{MESH_PORT}" for host in hosts)
    join = [f"--join={peers}", f"--bootstrap-expect={len(hosts)}", f"--join-token={token}"] if len(hosts) > 1 else []
    pids = []
    with ExitStack() as stack:
        for host in hosts:
            folder = stack.enter_context(tempfile.TemporaryDirectory())
            ports = {"sql": SQL_PORT, "http": HTTP_PORT, "mesh": MESH_PORT}
            flags = [f"--data-dir={folder}", *(f"--{name}-addr={host}:{port}" for name, port in ports.items()), *join]
            node = subprocess.Popen([binary, *flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            stack.callback(stack.enter_context(node).kill)
            pids.append(node.pid)
        for host in hosts:
            wait_until_ready(host)
        load(hosts[0], workload)
        yield Environment(hosts, pids)


def transactions(hosts: list[str], workload: Workload, script: Path, seconds: int) -> tuple[int, float]:
    """Runs the workload, and returns the number of transactions and their rate.

    Clients are spread over the nodes; a single one visits each in turn.
    """
    if workload.clients < len(hosts):
        counts, rates = zip(*(transactions([host], workload, script, seconds) for host in hosts), strict=True)
        return sum(counts), statistics.harmonic_mean(rates)
    arguments = ["-n", f"-T{seconds}", *([f"-f{script}"] if workload.script else [])]
    shares = [len(range(place, workload.clients, len(hosts))) for place in range(len(hosts))]
    commands = [client("pgbench", host, f"-c{share}", *arguments) for host, share in zip(hosts, shares, strict=True)]
    count, rate = 0, 0.0
    for run in [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for command in commands]:
        report = run.communicate()[0]
        found = re.search(r"processed: (\d+).*failed transactions: 0 .*tps = ([\d.]+)", report, re.DOTALL)
        if run.returncode or not found:
            raise RuntimeError(f"transactions have failed:\n{report}")
        count += int(found[1])
        rate += float(found[2])
    return count, rate


def compare(old: Path, new: Path, workload: Workload, pairs: int) -> str:
    with (
        environment(old, 1, workload) as old_nodes,
        environment(new, 2, workload) as new_nodes,
        tempfile.TemporaryDirectory() as folder,
    ):
        script = Path(folder, "script.sql")
        script.write_text(workload.script)
        old_rates: list[float] = []
        new_rates: list[float] = []
        turns = [(old_nodes.hosts, old_rates), (new_nodes.hosts, new_rates)]
        for _ in range(pairs):
            for hosts, rates in turns:
                rates.append(transactions(hosts, workload, script, seconds=1)[1])
            turns.reverse()
    low, median, high = statistics.quantiles(b / a for a, b in zip(old_rates, new_rates, strict=True))
    return (
        f"| {workload.nodes} | {workload.name} | {workload.clients} | {statistics.median(old_rates):.0f}/s "
        f"| {statistics.median(new_rates):.0f}/s | {median:.2f}x | {low:.2f} to {high:.2f} |"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path)
    parser.add_argument("--pairs", type=int, default=15)
    parser.add_argument("--only", default="", help="a regular expression for 'NODES NAME CLIENTS'")
    options = parser.parse_args()
    print("| nodes | transaction | clients | old | new | ratio | quartiles |\n|---|---|---|---|---|---|---|")
    for workload in WORKLOADS:
        if re.search(options.only, f"{workload.nodes} {workload.name} {workload.clients}"):
            print(compare(options.old, options.new, workload, options.pairs), flush=True)


if __name__ == "__main__":
    main()
