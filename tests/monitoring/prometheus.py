"""A real Prometheus with the manual's scrape configurations, the rules, and the queries of the dashboard.

The files are used as they are, but for their example names, and their durations, which are all divided by SPEEDUP.
"""

import json
import math
import re
import socket
import subprocess
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

DOCS = Path(__file__).resolve().parents[2] / "docs"
MANUAL = DOCS / "operations/monitoring.md"
MACHINES = DOCS / "operations/prometheus/machines.yaml"
PODS = DOCS / "operations/prometheus/kubernetes.yaml"
RULES = DOCS.parent / "clusterd/package/chart/files/rules.yaml"
DASHBOARD = DOCS.parent / "clusterd/package/chart/files/dashboard.json"

# Scrapes must stay over two seconds apart: nodes commit, and update their gauges, once a second.
SPEEDUP = 6
WAIT_SECONDS_MAX = 120

# The manual's statements. The last one returns the token.
LOGIN = MANUAL.read_text().split("```sql\n")[1].split("```")[0].splitlines()
# Gives every panel something to show. Latencies need statements between two scrapes, so run it after wait_for_targets.
WORKLOAD = [
    "create schema monitored",
    "create source monitored.house from load generator auction (tick interval '1s') for all tables",
    "create materialized view monitored.total as select count(*) from monitored.bids",
    "select * from monitored.total",
]


@dataclass(frozen=True)
class Job:
    """The configuration that scrapes one environment."""

    environment: str
    config: str

    @property
    def matcher(self) -> str:
        return f'clusterd_environment="{self.environment}"'


def machines_job(folder: Path, *, environment: str, targets: list[str], server_name: str, authority: str, token: str) -> Job:
    names = {
        "production": environment,
        "db.example.com": server_name,
        '["10.0.0.1:6876", "10.0.0.2:6876", "10.0.0.3:6876"]': json.dumps(targets),
    }
    return Job(environment, _replace(MACHINES.read_text(), names | _save_credentials(folder, authority, token)))


def pods_job(folder: Path, *, namespace: str, release: str, server_name: str, authority: str, token: str, kubeconfig: Path) -> Job:
    """Needs another build of Prometheus than Debian's, which cannot discover pods."""
    names = {
        "my-service.my-namespace.svc": server_name,
        "my-namespace": namespace,
        "my-release": release,
        # This Prometheus runs in no pod, so it has no service account.
        "- role: pod": f"- role: pod\n        kubeconfig_file: {kubeconfig}",
    }
    return Job(f"{namespace}/{release}", _replace(PODS.read_text(), names | _save_credentials(folder, authority, token)))


class Prometheus:
    """Runs for the length of a `with` block. A method whose expectation is not met raises AssertionError."""

    def __init__(self, folder: Path, jobs: list[Job], binary: str = "prometheus") -> None:
        self._folder = Path(tempfile.mkdtemp(prefix="prometheus-", dir=folder))
        self._binary = binary
        self._address = f"127.0.0.1:{free_port()}"
        rules = self._folder / "rules.yaml"
        rules.write_text(_speed_up(RULES.read_text()))
        config = jobs[0].config + "".join(job.config.split("scrape_configs:\n")[1] for job in jobs[1:])
        (self._folder / "prometheus.yml").write_text(_replace(_speed_up(config), {"/etc/prometheus/rules.yaml": str(rules)}))

    def __enter__(self) -> Self:
        command = [self._binary, "--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={self._address}"]
        with (self._folder / "log").open("w") as log:
            self._process = subprocess.Popen(command, cwd=self._folder, stdout=log, stderr=log)
        try:
            wait_until(self._is_ready, lambda: "Prometheus is not ready")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.wait()

    def wait_for_targets(self, job: Job, count: int) -> None:
        """Waits until there are exactly so many, and all are up."""
        wait_until(lambda: self.values(f"up{{{job.matcher}}}") == [1] * count, lambda: f"not {count} targets up: {self.scrape_errors(job)}")

    def scrape_errors(self, job: Job) -> dict[str, str]:
        """The last error of each instance; empty for one that is up."""
        targets = self._get("targets")["activeTargets"]
        return {t["labels"]["instance"]: t["lastError"] for t in targets if t["labels"]["clusterd_environment"] == job.environment}

    def wait_for_alert(self, job: Job, name: str) -> list[dict[str, str]]:
        """Returns the labels of the firing alerts of this name."""
        query = f'ALERTS{{{job.matcher}, alertname="{name}", alertstate="firing"}}'
        wait_until(lambda: self.query(query), lambda: f"{name} does not fire: {self.query('ALERTS')}")
        return [series["metric"] for series in self.query(query)]

    def wait_for_no_alert(self, job: Job, name: str) -> None:
        """Waits until the alert neither fires nor is pending."""
        query = f'ALERTS{{{job.matcher}, alertname="{name}"}}'
        wait_until(lambda: not self.query(query), lambda: f"{name} does not end: {self.query(query)}")

    def fired(self, job: Job) -> set[str]:
        """The alerts that have fired since the start."""
        return {series["metric"]["alertname"] for series in self.query(f'ALERTS{{{job.matcher}, alertstate="firing"}}[1d]')}

    def check_panels(self, job: Job) -> None:
        """Waits until each query of the dashboard returns a number. The environment needs WORKLOAD, and several nodes."""
        queries = [query.replace("$environment", job.environment).replace("$__rate_interval", "5m") for query in panel_queries()]

        def empty() -> list[str]:
            return [query for query in queries if not any(map(math.isfinite, self.values(query)))]

        wait_until(lambda: not empty(), lambda: f"no data for {empty()}")

    def rules(self) -> list[dict[str, Any]]:
        return [rule for group in self._get("rules")["groups"] for rule in group["rules"]]

    def query(self, query: str) -> list[dict[str, Any]]:
        return self._get("query", query=query)["result"]

    def values(self, query: str) -> list[float]:
        return [float(series["value"][1]) for series in self.query(query)]

    def _is_ready(self) -> bool:
        assert self._process.poll() is None, (self._folder / "log").read_text()
        try:
            return bool(self.rules())
        except OSError:
            return False

    def _get(self, path: str, **parameters: str) -> Any:
        url = f"http://{self._address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as response:
                return json.load(response)["data"]
        except urllib.error.HTTPError as error:
            error.add_note(f"{parameters}: {error.read().decode()}")
            raise


def panel_queries() -> list[str]:
    panels = json.loads(DASHBOARD.read_text())["panels"]
    # A collapsed row contains its panels.
    panels += [inner for panel in panels for inner in panel.get("panels", [])]
    return [target["expr"] for panel in panels if panel["type"] != "row" for target in panel["targets"]]


def wait_until(condition: Callable[[], object], failure: Callable[[], str]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        assert time.monotonic() < deadline, failure()
        time.sleep(0.5)


def free_port(kind: socket.SocketKind = socket.SOCK_STREAM) -> int:
    with socket.socket(type=kind) as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def _save_credentials(folder: Path, authority: str, token: str) -> dict[str, str]:
    own = Path(tempfile.mkdtemp(prefix="job-", dir=folder))
    (own / "clusterd.pem").write_text(authority)
    (own / "clusterd.token").write_text(token)
    return {"/etc/prometheus/clusterd.": f"{own}/clusterd."}


def _replace(text: str, replacements: dict[str, str]) -> str:
    for old, new in replacements.items():
        # Otherwise a changed example would be scraped as it stands.
        assert old in text, f"no {old} in\n{text}"
        text = text.replace(old, new)
    return text


def _speed_up(text: str) -> str:
    seconds = {"s": 1, "m": 60, "h": 3600, "d": 86400}
    duration = r"(\[|offset |for: |_interval: )(\d+)([smhd])\b"
    return re.sub(duration, lambda found: f"{found[1]}{int(found[2]) * seconds[found[3]] * 1000 // SPEEDUP}ms", text)
