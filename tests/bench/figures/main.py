"""Measures one commit on one machine, and writes the figures of the benchmarks page, the README and its chart.

A benchmark runs several times, each time on new servers, and all others run in between. So the spread of a figure
includes changes in the machine's speed. Programs and outputs are kept in one folder, and a command that was interrupted
continues where it stopped. Remove that folder to measure another commit.
"""

import argparse
import json
import subprocess
import sys
import time
from pathlib import Path
from typing import TypedDict

import pages
from programs import ROOT, Programs, measured_commit
from readers import ReadError
from results import Results, Samples
from tables import MEASUREMENTS, TABLES

RESULTS = Path(__file__).with_name("results.json")
RUNS = 3
# A benchmark ends like this if a figure is beyond its limit. One that could not be measured is missing then.
MISSED_GOALS = "goal(s) missed"


class Output(TypedDict):
    machine: str
    text: str


def machine() -> str:
    def values(file: str, name: str) -> list[str]:
        fields = (line.partition(":") for line in Path(file).read_text().splitlines())
        return [value.strip() for key, _, value in fields if key.strip() == name]

    processors = values("/proc/cpuinfo", "processor")
    model = next(iter(values("/proc/cpuinfo", "model name")), "an unnamed processor")
    gibibytes = int(values("/proc/meminfo", "MemTotal")[0].split()[0]) / 2**20
    return f"{len(processors)} cores of {model}, {gibibytes:.0f} GiB of memory"


def execute(command: list[str]) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if done.returncode and MISSED_GOALS not in done.stderr:
        sys.exit(f"\n{done.stdout}{done.stderr}This command has failed: {' '.join(command)}")
    return done


def figures_in(text: str, measurement: str) -> dict[str, list[float | None]]:
    """The cells of the rows that show a measurement."""
    rows = ((row.key(table), row) for table in TABLES for row in table.rows if row.measurement == measurement)
    return {key: [figure.read(text) if figure else None for figure in row.figures] for key, row in rows}


def run_once(measurement: str, programs: Programs) -> Output:
    results = [execute(programs.command(command)) for command in MEASUREMENTS[measurement]]
    text, errors = "".join(done.stdout for done in results), "".join(done.stderr for done in results)
    try:
        figures_in(text, measurement)
    except ReadError as error:
        sys.exit(f"\n{text}{errors}A figure is missing: {error}")
    return Output(machine=machine(), text=text)


def output_file(folder: Path, name: str, run: int) -> Path:
    return folder / f"{name}-{run}.json"


def measure(folder: Path, programs: Programs) -> None:
    for run in range(1, RUNS + 1):
        for name in MEASUREMENTS:
            file = output_file(folder, name, run)
            if file.exists():
                continue
            print(f"run {run} of {RUNS}: {name}", end="", flush=True)
            started = time.monotonic()
            output = run_once(name, programs)
            partial = file.with_suffix(".partial")
            partial.write_text(json.dumps(output))
            partial.replace(file)
            print(f", {time.monotonic() - started:.0f} s", flush=True)


def collect(folder: Path, commit: str) -> Results:
    samples: Samples = {}
    machines = set()
    for name in MEASUREMENTS:
        outputs: list[Output] = [json.loads(output_file(folder, name, run).read_text()) for run in range(1, RUNS + 1)]
        machines |= {output["machine"] for output in outputs}
        runs = [figures_in(output["text"], name) for output in outputs]
        for key in runs[0]:
            columns = zip(*(run[key] for run in runs), strict=True)
            samples[key] = [[float(f"{value:.4g}") for value in column if value is not None] for column in columns]
    if len(machines) > 1:
        sys.exit(f"The outputs in {folder} are from several machines: {sorted(machines)}")
    return Results(commit, machines.pop(), samples)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--folder", type=Path, default=ROOT / "target/figures", help="for the programs and outputs")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--build", action="store_true", help="only build the programs")
    mode.add_argument("--write", action="store_true", help=f"only write the pages, from {RESULTS.name}")
    mode.add_argument("--check", action="store_true", help=f"fail if the pages differ from {RESULTS.name}")
    options = parser.parse_args()
    if not (options.write or options.check):
        folder = options.folder.resolve()
        folder.mkdir(parents=True, exist_ok=True)
        commit = measured_commit(folder)
        programs = Programs.build(folder, commit)
        if options.build:
            return
        measure(folder, programs)
        collect(folder, commit).save(RESULTS)
    for file, text in pages.render(Results.load(RESULTS)).items():
        if not options.check:
            file.write_text(text)
        elif file.read_text() != text:
            sys.exit(f"{file} is stale: run {sys.argv[0]} --write")
    pages.check_length()


if __name__ == "__main__":
    main()
