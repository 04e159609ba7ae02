"""Tests the alert rules, the dashboard and the scrape configuration for machines. Needs prometheus, promtool and psql.

    check.py PATH-OF-CLUSTERD

tests/kubernetes runs the configuration for pods.
"""

import os
import re
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

from prometheus import (
    DOCS,
    LOGIN,
    MANUAL,
    RULES,
    WORKLOAD,
    Job,
    Prometheus,
    free_port,
    machines_job,
    panel_queries,
    wait_until,
)

RULE_TESTS = Path(__file__).with_name("rules_test.yaml")
PASSWORD = "monitoring test"
SERVER_NAME = "clusterd.test"
# These depend on the machine that runs the test.
MACHINE_ALERTS = {"ClusterdDiskLow", "ClusterdSlowStatements"}


class Node:
    """A process on loopback, which is killed when `stack` closes."""

    def __init__(self, binary: str, folder: Path, stack: ExitStack) -> None:
        self.binary, self.stack = binary, stack
        self.folder = Path(tempfile.mkdtemp(prefix="node-", dir=folder))
        self.sql_addr = f"127.0.0.1:{free_port()}"
        self.http_addr = f"127.0.0.1:{free_port()}"
        self.mesh_addr = f"127.0.0.1:{free_port(socket.SOCK_DGRAM)}"
        (self.folder / "password").write_text(PASSWORD)

    def start(self, *flags: str) -> None:
        command = [self.binary, "--data-dir=data", "--socket-dir=none", "--password-file=password", f"--tls-names={SERVER_NAME}"]
        command += [f"--sql-addr={self.sql_addr}", f"--http-addr={self.http_addr}", f"--mesh-addr={self.mesh_addr}", *flags]
        log_path = self.folder / "log"
        with log_path.open("a") as log:
            self.process = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)
        self.stack.callback(self.kill)

        def answers() -> bool:
            assert self.process.poll() is None, log_path.read_text()
            return self.psql("show nodes").returncode == 0

        wait_until(answers, log_path.read_text)

    def join(self, member: "Node") -> None:
        self.start(f"--join={member.mesh_addr}", f"--join-token={member.sql('create join token')}")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def psql(self, statement: str) -> subprocess.CompletedProcess[str]:
        return run("psql", "-qXAtw", f"postgresql://clusterd@{self.sql_addr}/clusterd", "-c", statement)

    def sql(self, statement: str) -> str:
        return output(self.psql(statement))

    def authority(self) -> str:
        return output(run(self.binary, "ca", "export", "--sql-addr", self.sql_addr))

    def create_login(self) -> str:
        return [self.sql(statement) for statement in LOGIN][-1]


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, env=os.environ | {"PGPASSWORD": PASSWORD}, capture_output=True, text=True, timeout=180, check=False)


def output(result: subprocess.CompletedProcess[str]) -> str:
    assert result.returncode == 0, f"{result.args}: {result.stdout}{result.stderr}"
    return result.stdout.strip()


def metric_names(text: str) -> set[str]:
    return set(re.findall(r"\bclusterd_\w+", text)) - {"clusterd_environment", "clusterd_role"}


def check_files() -> None:
    output(run("promtool", "check", "rules", str(RULES)))
    output(run("promtool", "test", "rules", str(RULE_TESTS)))
    alerts = set(re.findall(r"- alert: (\w+)", RULES.read_text()))
    for file, pattern in [(RULE_TESTS, r'alertname="(\w+)"'), (MANUAL, r"`(Clusterd\w+)`")]:
        different = alerts ^ set(re.findall(pattern, file.read_text()))
        assert not different, f"{file.name} and the rules differ in {different}"
    used = {name.removesuffix("_bucket") for name in metric_names(" ".join([RULES.read_text(), *panel_queries()]))}
    unknown = used - metric_names((DOCS / "reference/metrics.md").read_text())
    assert not unknown, f"not in metrics.md: {unknown}"
    for query in panel_queries():
        unscoped = metric_names(re.sub(r'\w+\{clusterd_environment="\$environment"', "", query))
        assert not unscoped, f"{query} mixes environments"
    print(f"{len(alerts)} alerts fire and stay silent; {len(used)} metrics are documented")


def check_metrics_exist(prometheus: Prometheus) -> None:
    names = metric_names(" ".join([rule["query"] for rule in prometheus.rules()] + panel_queries()))
    # A sink needs a broker. tests/servers compares its metrics with metrics.md.
    names = {name for name in names if not name.startswith("clusterd_sink_")}

    def missing() -> list[str]:
        return [name for name in names if not prometheus.query(name)]

    wait_until(lambda: not missing(), lambda: f"no node has {missing()}")


def check_token_runs_no_sql(node: Node, token: str) -> None:
    with closing(HTTPConnection(node.http_addr, timeout=30)) as connection:
        connection.request("POST", "/sql", '{"query": "select 1"}', {"authorization": f"Bearer {token}", "content-type": "application/json"})
        answer = connection.getresponse().read().decode()
    assert "53300" in answer, answer


def check_refused(prometheus: Prometheus, job: Job, reason: str) -> None:
    prometheus.wait_for_alert(job, "ClusterdEnvironmentDown")
    wait_until(lambda: reason in str(prometheus.scrape_errors(job)), lambda: f"{prometheus.scrape_errors(job)}")


def check_faults(prometheus: Prometheus, job: Job, nodes: list[Node], extra: Node) -> None:
    first, second, third = nodes
    # Like a pool node, a fourth node has no vote. Like a deleted pod, it has no target.
    extra.join(first)
    wait_until(lambda: prometheus.query('clusterd_mesh_connected{peer="4"} == 1'), lambda: "node 4 is not connected")
    first.sql("alter node 4 drain")
    first.sql("drop node 4")
    extra.kill()
    assert prometheus.fired(job) <= MACHINE_ALERTS, prometheus.fired(job)

    third.kill()
    assert [alert["instance"] for alert in prometheus.wait_for_alert(job, "ClusterdNodeDown")] == [third.http_addr]
    prometheus.wait_for_alert(job, "ClusterdNodeUnreachable")
    # Node 4 has been gone for longer, so its alert would have come first.
    assert {series["metric"]["peer"] for series in prometheus.query('ALERTS{alertstate="firing", peer!=""}[1d]')} == {"3"}
    assert prometheus.fired(job) - MACHINE_ALERTS == {"ClusterdNodeDown", "ClusterdNodeUnreachable"}, prometheus.fired(job)
    print("alerts fire for a killed node, and not for a removed one")

    second.kill()
    prometheus.wait_for_alert(job, "ClusterdNoLeader")
    second.start()
    third.start()
    for name in ["ClusterdNoLeader", "ClusterdNodeDown", "ClusterdNodeUnreachable"]:
        prometheus.wait_for_no_alert(job, name)
    print("an alert fires for a lost majority, and all end when the nodes are back")


def check_nodes(binary: str, stack: ExitStack) -> None:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    lone, extra, *nodes = (Node(binary, folder, stack) for _ in range(5))
    first = nodes[0]
    lone.start()
    first.start()
    for node in nodes[1:]:
        node.join(first)
    token = first.create_login()
    check_token_runs_no_sql(first, token)

    def job(name: str, targets: list[Node], issuer: Node, token: str, server_name: str = SERVER_NAME) -> Job:
        addresses = [node.http_addr for node in targets]
        return machines_job(folder, environment=name, targets=addresses, server_name=server_name, authority=issuer.authority(), token=token)

    faulty, healthy = job("faulty", nodes, first, token), job("healthy", [lone], lone, lone.create_login())
    refused = {
        "401 Unauthorized": job("wrong-token", [lone], lone, token),
        "unknown authority": job("wrong-authority", [first], lone, token),
        "not other.test": job("wrong-name", [first], first, token, "other.test"),
    }
    prometheus = stack.enter_context(Prometheus(folder, [faulty, healthy, *refused.values()]))
    prometheus.wait_for_targets(faulty, 3)
    prometheus.wait_for_targets(healthy, 1)
    for statement in WORKLOAD:
        first.sql(statement)
    # The counter of errors appears with the first one.
    first.psql("select 1 / 0")
    check_metrics_exist(prometheus)
    prometheus.check_panels(faulty)
    print(f"{len(panel_queries())} queries of panels have data")

    check_faults(prometheus, faulty, nodes, extra)
    for reason, wrong in refused.items():
        check_refused(prometheus, wrong, reason)
    assert prometheus.fired(healthy) <= MACHINE_ALERTS, prometheus.fired(healthy)
    broken = [rule for rule in prometheus.rules() if rule["health"] != "ok"]
    assert not broken, broken
    print("a wrong token, authority or name raises an alert; the healthy environment had none")


if __name__ == "__main__":
    check_files()
    with ExitStack() as cleanup:
        check_nodes(os.path.abspath(sys.argv[1]), cleanup)
