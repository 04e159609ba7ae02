"""Runs PostgreSQL's isolation specs against clusterd, and compares the results with results.txt. Needs psql.

A spec lists permutations of the steps of several sessions. PostgreSQL's isolationtester runs them, and prints what
each step answers and whether it waits. results.txt says for each spec how many permutations print what PostgreSQL's
expected file has, and names the kind of difference of the others. The manual explains these kinds and counts them.
"""

import argparse
import difflib
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

TESTER = "/usr/lib/postgresql/15/lib/pgxs/src/test/isolation/isolationtester"
RESULTS = Path(__file__).with_name("results.txt")
MANUAL = Path(__file__).parents[2] / "docs/reference/isolation-tests.md"
# Some specs use this name.
DATABASE = "isolation_regression"
READY_SECONDS_MAX = 60
# The tester cancels a step that waits for this long when no other step can run.
STEP_SECONDS_MAX = 5
# It does not cancel a teardown, which waits for ever if the spec has relied on an error to end a
# transaction.
LOCK_SECONDS_MAX = 20
SPEC_SECONDS_MAX = 900

# The runner assigns these kinds. The others are assigned by whoever has read the difference.
SAME, UNEXPLAINED = "same", "unexplained"
# A row of the manual's table of kinds: the kind and its number of specs.
KIND_ROW = re.compile(r"^\| `([a-z-]+)` \| (\d+) \|", re.MULTILINE)


@dataclass(frozen=True)
class Result:
    kind: str
    equal: int
    permutations: int

    def __str__(self) -> str:
        return f"{self.equal}/{self.permutations} {self.kind}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the clusterd to test")
    parser.add_argument("source", type=Path, help="PostgreSQL's folder src/test/isolation")
    parser.add_argument("names", nargs="*", help="only these specs")
    parser.add_argument("--update", action="store_true", help="write the results, and their counts into the manual")
    parser.add_argument("--differences", type=Path, help="a folder that gets the difference of each spec")
    arguments = parser.parse_args()
    specs = sorted(path.stem for path in (arguments.source / "specs").glob("*.spec"))
    if not specs or set(arguments.names) - set(specs):
        parser.error(f"{arguments.source} lacks the specs")

    listed = read_results()
    found = {name: result for name, result in listed.items() if name in specs}
    with server(arguments.binary) as port:
        for name in arguments.names or specs:
            equal, permutations, difference = compare(arguments.source, name, run_spec(port, arguments.source, name))
            found[name] = classify(equal, permutations, bool(difference), listed.get(name))
            if arguments.differences and difference:
                arguments.differences.mkdir(parents=True, exist_ok=True)
                (arguments.differences / f"{name}.diff").write_text("".join(difference))
            if found[name] != listed.get(name):
                print(f"{name}: {found[name]}, but the list has {listed.get(name)}", flush=True)
                if not arguments.update:
                    print("".join(difference[:60]))
    if arguments.update:
        write_results(found)
        listed = found
    return report(listed, found)


def report(listed: dict[str, Result], found: dict[str, Result]) -> int:
    counts = Counter(result.kind for result in found.values())
    print(f"{len(found)} specs: " + ", ".join(f"{count} {kind}" for kind, count in counts.most_common()))
    faults = [f"{name} does not end as the list says" for name in sorted(listed | found) if listed.get(name) != found.get(name)]
    faults += [f"{name} needs a kind of difference" for name, result in found.items() if result.kind == UNEXPLAINED]
    documented = {kind: int(count) for kind, count in KIND_ROW.findall(MANUAL.read_text())}
    if documented != Counter(result.kind for result in listed.values()):
        faults.append(f"{MANUAL.name} has other kinds or counts than {RESULTS.name}")
    for fault in faults:
        print(f"FAILED: {fault}")
    return 1 if faults else 0


def classify(equal: int, permutations: int, differs: bool, listed: Result | None) -> Result:
    if not differs:
        kind = SAME
    elif listed is None or listed.kind == SAME:
        kind = UNEXPLAINED
    else:
        kind = listed.kind
    return Result(kind, equal, permutations)


def compare(source: Path, name: str, output: str) -> tuple[int, int, list[str]]:
    """The numbers of equal and of all permutations, and the difference, for the closest of the expected files."""
    folder = source / "expected"
    actual = normalize(output)
    comparisons = []
    for path in [folder / f"{name}.out", *sorted(folder.glob(f"{name}_[0-9].out"))]:
        expected = normalize(path.read_text())
        wanted, got = split_permutations(expected), split_permutations(actual)
        equal = sum(left == right for left, right in zip(wanted, got, strict=False))
        lines = difflib.unified_diff(expected.splitlines(True), actual.splitlines(True), "PostgreSQL", "clusterd", n=12)
        comparisons.append((equal, len(wanted), list(lines)))
    return max(comparisons, key=lambda comparison: (not comparison[2], comparison[0]))


def normalize(output: str) -> str:
    # The expected files were made with DateStyle Postgres.
    output = re.sub(r"\b(\d\d-\d\d)-(\d{4})\b", r"\2-\1", output)
    # PostgreSQL has several texts for 40001, which tell how it has found the conflict.
    return re.sub(r"^(ERROR:  could not serialize access).*$", r"\1", output, flags=re.MULTILINE)


def split_permutations(output: str) -> list[str]:
    return output.split("\nstarting permutation: ")[1:]


def run_spec(port: int, source: Path, name: str) -> str:
    # The specs expect PostgreSQL's default level, unless they ask for another one.
    prepared = psql(
        port,
        f"drop database if exists {DATABASE} with (force)",
        f"create database {DATABASE}",
        f"alter database {DATABASE} set clusterd.isolation = 'read committed'",
        f"alter database {DATABASE} set lock_timeout = '{LOCK_SECONDS_MAX}s'",
    )
    if prepared.returncode != 0:
        sys.exit(f"no database for {name}: {prepared.stderr}")
    environment = {"PGAPPNAME": f"isolation/{name}", "PGISOLATIONTIMEOUT": str(STEP_SECONDS_MAX)}
    with (source / "specs" / f"{name}.spec").open() as spec:
        return subprocess.run(
            [TESTER, connection(port, DATABASE)],
            stdin=spec,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=os.environ | environment,
            text=True,
            timeout=SPEC_SECONDS_MAX,
            check=False,
        ).stdout


@contextmanager
def server(binary: str) -> Iterator[int]:
    """A node on an empty directory, and its SQL port."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory() as folder, (Path(folder) / "log").open("w+") as log:
        command = [binary, f"--data-dir={folder}/data", "--socket-dir=none", f"--sql-addr=127.0.0.1:{port}"]
        command += ["--http-addr=127.0.0.1:0", "--mesh-addr=127.0.0.1:0"]
        process = subprocess.Popen(command, stdout=log, stderr=log)
        try:
            deadline = time.monotonic() + READY_SECONDS_MAX
            while psql(port, "select 1").returncode != 0:
                if process.poll() is not None or time.monotonic() > deadline:
                    sys.exit("clusterd is not ready")
                time.sleep(0.1)
            yield port
        except BaseException:
            print("clusterd printed (end):", *Path(log.name).read_text().splitlines()[-40:], sep="\n")
            raise
        finally:
            process.kill()
            process.wait()


def connection(port: int, database: str) -> str:
    return f"host=127.0.0.1 port={port} user=clusterd dbname={database} connect_timeout=10"


def psql(port: int, *statements: str) -> subprocess.CompletedProcess[str]:
    command = ["psql", "-qXw", "-v", "ON_ERROR_STOP=1", connection(port, "clusterd")]
    command += [f"--command={statement}" for statement in statements]
    return subprocess.run(command, capture_output=True, text=True, timeout=SPEC_SECONDS_MAX, check=False)


def read_results() -> dict[str, Result]:
    results = {}
    for line in RESULTS.read_text().splitlines():
        if not line.startswith("#"):
            name, share, kind = line.split()
            equal, permutations = share.split("/")
            results[name] = Result(kind, int(equal), int(permutations))
    return results


def write_results(results: dict[str, Result]) -> None:
    lines = [line for line in RESULTS.read_text().splitlines() if line.startswith("#")]
    lines += [f"{name} {result}" for name, result in sorted(results.items())]
    RESULTS.write_text("\n".join(lines) + "\n")
    counts = Counter(result.kind for result in results.values())
    MANUAL.write_text(KIND_ROW.sub(lambda row: f"| `{row[1]}` | {counts[row[1]]} |", MANUAL.read_text()))


if __name__ == "__main__":
    sys.exit(main())
