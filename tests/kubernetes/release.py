"""One environment, as Helm, kubectl and SQL show it."""

import base64
from functools import cached_property
from pathlib import Path
from typing import Any

import psycopg
from cluster import HERE, RUN, SOURCE, Namespace, run, wait
from psycopg.rows import dict_row

CHART = SOURCE / "clusterd/package/chart"


class Release:
    def __init__(self, namespace: Namespace, name: str) -> None:
        self.namespace = namespace
        self.name = name
        self.host = f"{name}.{namespace.name}.svc"
        self.pool_selector = f"app.kubernetes.io/instance={name},clusterd/role=pool"

    def helm(self, verb: str, *arguments: str | Path, status: int = 0) -> str:
        return run("helm", "-n", self.namespace.name, verb, self.name, *arguments, status=status)

    def install(self, *arguments: str, replicas: int = 3) -> None:
        self.helm("install", CHART, "-f", HERE / "values.yaml", f"--set=replicas={replicas}", *arguments)
        self.wait_for_core(replicas)

    def upgrade(self, *settings: str, status: int = 0) -> str:
        return self.helm("upgrade", CHART, "--reuse-values", "--force-conflicts", *(f"--set={s}" for s in settings), status=status)

    def back_up(self) -> None:
        self.namespace.kubectl("create", "job", "now", f"--from=cronjob/{self.name}-backup")
        self.namespace.kubectl("wait", "--for=condition=Complete", "job/now", "--timeout=120s")
        self.namespace.kubectl("delete", "job/now")

    @cached_property
    def password(self) -> str:
        return base64.b64decode(self.namespace.get("secret", f"{self.name}-password")["data"]["password"]).decode()

    def authority(self) -> Path:
        file = RUN / f"{self.host}.pem"
        file.write_text(self.namespace.get("configmap", f"{self.name}-status")["data"]["ca.crt"])
        return file

    def connect(self, **options: Any) -> psycopg.Connection[dict[str, Any]]:
        # The address of a deleted pod answers nothing, not even with a reset.
        timeouts = {"connect_timeout": 5, "tcp_user_timeout": 5000, "keepalives_idle": 2, "keepalives_interval": 1}
        options = {"host": self.host, "port": 6875, "sslmode": "require", "options": "-c statement_timeout=150s"} | timeouts | options
        return psycopg.connect(user="clusterd", password=self.password, autocommit=True, row_factory=dict_row, **options)

    def sql(self, statement: str, **options: Any) -> list[dict[str, Any]]:
        with self.connect(**options) as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def nodes(self) -> list[dict[str, Any]]:
        """The members, each with its `pod`."""
        return [node | {"pod": node["mesh_addr"].split(".")[0]} for node in self.sql("show nodes") if node["status"] != "removed"]

    def core_nodes(self) -> list[dict[str, Any]]:
        return [node for node in self.nodes() if node["kind"] == "core"]

    def leader(self) -> str:
        return next(node["pod"] for node in self.nodes() if node["role"] == "leader")

    def core_pods(self) -> dict[str, str]:
        return self.namespace.uids("pods", f"app={self.name}")

    def pool_pods(self) -> list[Any]:
        return self.namespace.get("pods", "-l", self.pool_selector)

    def replicas(self, cluster: str) -> list[dict[str, Any]]:
        return [replica for replica in self.sql("show cluster replicas") if replica["cluster"] == cluster]

    def wait_for_rollout(self) -> None:
        self.namespace.kubectl("rollout", "status", f"statefulset/{self.name}", "--timeout=240s")

    def wait_for_core(self, count: int) -> None:
        """Each pod has exactly one member and one claim, and no token is left."""
        pods = [f"{self.name}-{ordinal}" for ordinal in range(count)]
        self.wait_for_rollout()
        wait("members", lambda: sorted((n["pod"], n["status"], n["reachable"]) for n in self.core_nodes()), [(p, "active", True) for p in pods])
        wait("claims", lambda: list(self.namespace.uids("pvc", f"app={self.name}")), [f"PersistentVolumeClaim/data-{p}" for p in pods])
        wait("tokens", lambda: list(self.namespace.get("secret", f"{self.name}-tokens")["data"]), ["founders"])
        self.wait_for_rollout()

    def wait_for_pool(self, count: int) -> None:
        """So many pool nodes of one CLUSTER are ready, and there is nothing of any other."""
        kinds = ["PersistentVolumeClaim", "Pod", "Secret", "StatefulSet"] * count + ["PodDisruptionBudget"] * min(count, 1)
        wait("pool objects", lambda: sorted(n.split("/")[0] for n in self.namespace.uids(selector=self.pool_selector)), sorted(kinds))
        wait("pool nodes", lambda: [n["reachable"] for n in self.nodes() if n["kind"] == "pool"], [True] * count)
        wait("pool pods", lambda: [c["ready"] for p in self.pool_pods() for c in p["status"].get("containerStatuses", [])], [True] * count)

    def wait_for_reason(self, cluster: str, text: str) -> None:
        def reason() -> str:
            reasons = str([replica["reason"] for replica in self.replicas(cluster)])
            if text not in reasons:
                return reasons
            print(f"    {reasons}")
            return text

        wait(f"the reason of {cluster}", reason, text)
