"""Runs scenarios, inside the namespaces of `run up`."""

import argparse
import sys
import time
import traceback

import bad_input
import installs
import lives
import observers
from cluster import Namespace, provide_volumes, timed
from load import load
from release import Release

WITH_RELEASE = {scenario.__name__: scenario for scenario in lives.SCENARIOS + bad_input.SCENARIOS + observers.SCENARIOS}
WITH_NAMESPACE = {scenario.__name__: scenario for scenario in installs.SCENARIOS}


class Runner:
    """Scenarios share a release until one fails."""

    def __init__(self) -> None:
        self.namespace = Namespace()
        self.release: Release | None = None

    def run(self, name: str) -> None:
        provide_volumes()
        if name in WITH_NAMESPACE:
            if self.release:
                self.reset()
            WITH_NAMESPACE[name](self.namespace)
            self.reset()
            return
        if not self.release:
            self.release = Release(self.namespace, "db")
            with timed("helm install"):
                self.release.install()
        with load(self.release):
            WITH_RELEASE[name](self.release)
        restarts = self.namespace.kubectl("get", "pods", "-o", "jsonpath={..restartCount}")
        assert set(restarts.split()) == {"0"}, "a container has exited"

    def reset(self) -> None:
        self.namespace.delete()
        self.namespace, self.release = Namespace(), None


def main() -> int:
    known = [*WITH_RELEASE, *WITH_NAMESPACE]
    parser = argparse.ArgumentParser(prog="run test")
    parser.add_argument("names", nargs="*", default=known, help=", ".join(known))
    parser.add_argument("--keep", action="store_true", help="stop at the first failure, and keep its namespace")
    arguments = parser.parse_args()
    if unknown := set(arguments.names) - set(known):
        parser.error(f"no such scenario: {', '.join(unknown)}")
    runner, failed = Runner(), []
    for name in arguments.names:
        print(f"=== {name}")
        start = time.monotonic()
        try:
            runner.run(name)
        except Exception:  # noqa: BLE001 (the other scenarios still run)
            traceback.print_exc()
            runner.namespace.describe()
            if arguments.keep:
                print(f"--- {name} FAILED in the namespace {runner.namespace.name}")
                return 1
            failed.append(name)
            runner.reset()
        print(f"--- {name} {'FAILED' if name in failed else 'passed'} in {time.monotonic() - start:.0f} s")
    runner.namespace.delete()
    print(f"FAILED: {' '.join(failed)}" if failed else "all scenarios passed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
