"""The Kubernetes of start.sh, and what can be done to it."""

import json
import os
import signal
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import psycopg

HERE = Path(__file__).parent
SOURCE = HERE.parents[1]
RUN = Path(os.environ["K8S"]) / "run"
HOSTS = ["node1", "node2", "node3"]
FREE_VOLUMES_PER_HOST = 10
KINDS = "statefulsets,pods,pvc,secrets,configmaps,pdb,services,serviceaccounts,roles,rolebindings,jobs,cronjobs,networkpolicies"


def run(*command: str | Path, stdin: str = "", status: int = 0) -> str:
    """Returns the output; if a failure is expected, with the errors."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == status, f"{' '.join(map(str, command))}: status {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout + (done.stderr if status else "")


def wait(what: str, observe: Callable[[], object], expected: object = True, seconds: float = 180) -> None:
    deadline = time.monotonic() + seconds
    while True:
        try:
            seen = observe()
        except psycopg.OperationalError as error:
            seen = error
        if seen == expected:
            return
        assert time.monotonic() < deadline, f"{what}: still {seen!r} after {seconds} s, not {expected!r}"
        time.sleep(1)


@contextmanager
def timed(what: str, seconds_max: float = float("inf")) -> Iterator[None]:
    start = time.monotonic()
    yield
    seconds = time.monotonic() - start
    print(f"    {what}: {seconds:.0f} s")
    assert seconds <= seconds_max, f"{what} took more than {seconds_max} s"


def provide_volumes() -> None:
    """No volume is used twice, so each new claim is empty."""
    volumes = json.loads(run("kubectl", "get", "pv", "-o", "json"))["items"]
    objects: list[Any] = [
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        }
    ]
    for host in HOSTS:
        free = sum(v["metadata"]["name"].startswith(host) and "claimRef" not in v["spec"] for v in volumes)
        for _ in range(FREE_VOLUMES_PER_HOST - free):
            folder = RUN / "volumes" / f"{host}-{uuid.uuid4().hex[:8]}"
            folder.mkdir(parents=True)
            term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}]}
            spec = {
                "storageClassName": "local",
                "capacity": {"storage": "20Gi"},
                "accessModes": ["ReadWriteOnce"],
                "local": {"path": str(folder)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
            }
            objects.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": folder.name}, "spec": spec})
    run("kubectl", "apply", "-f-", stdin="\n".join(map(json.dumps, objects)))


def mounted_volumes(pod: Any) -> Path:
    """Through the kubelet's root, because each host has a mount namespace."""
    host = RUN / pod["spec"]["nodeName"]
    kubelet = int((host / "kubelet.pid").read_text())
    return Path(f"/proc/{kubelet}/root{host}/kubelet/pods/{pod['metadata']['uid']}/volumes")


@contextmanager
def api_server_stopped() -> Iterator[None]:
    os.kill(int((RUN / "kube-apiserver.pid").read_text()), signal.SIGKILL)
    try:
        yield
    finally:
        run("bash", HERE / "start.sh", "api_server")


@contextmanager
def cordoned(host: str) -> Iterator[None]:
    run("kubectl", "cordon", host)
    try:
        yield
    finally:
        run("kubectl", "uncordon", host)


class Namespace:
    """A new namespace, which enforces a Pod Security level."""

    def __init__(self) -> None:
        self.name = f"test-{uuid.uuid4().hex[:4]}"
        run("kubectl", "create", "namespace", self.name)
        self.enforce("restricted")

    def enforce(self, level: str) -> None:
        run("kubectl", "label", "--overwrite", "namespace", self.name, f"pod-security.kubernetes.io/enforce={level}")

    def kubectl(self, *arguments: str | Path, stdin: str = "", status: int = 0) -> str:
        return run("kubectl", "-n", self.name, *arguments, stdin=stdin, status=status)

    def get(self, *arguments: str) -> Any:
        found = json.loads(self.kubectl("get", "-o", "json", *arguments))
        return found.get("items", found)

    def uids(self, kinds: str = KINDS, selector: str = "") -> dict[str, str]:
        """By Kind/name, without what every namespace has."""
        objects = [o for o in self.get(kinds, "-l", selector) if o["metadata"]["name"] not in ("default", "kube-root-ca.crt")]
        return {f"{o['kind']}/{o['metadata']['name']}": o["metadata"]["uid"] for o in objects}

    def create_claim(self, name: str, **labels: str) -> None:
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, "labels": labels}, "spec": spec}
        self.kubectl("create", "-f-", stdin=json.dumps(claim))

    def run_clusterd(self, *arguments: str, tag: str = "current", **claims: str) -> str:
        """Returns the output of a command in a pod. `data="x"` mounts the claim x at /data."""
        container = {
            "name": "command",
            "image": f"localhost/clusterd:{tag}",
            "args": arguments,
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
            "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in claims],
        }
        group = {"fsGroup": 10001, "fsGroupChangePolicy": "OnRootMismatch"}
        spec = {
            "restartPolicy": "Never",
            "enableServiceLinks": False,
            "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}, **group},
            "containers": [container],
            "volumes": [{"name": name, "persistentVolumeClaim": {"claimName": claim}} for name, claim in claims.items()],
        }
        self.kubectl("wait", "serviceaccount/default", "--for=create")
        self.kubectl("create", "-f-", stdin=json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "command"}, "spec": spec}))
        self.kubectl("wait", "pod/command", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=120s")
        output = self.kubectl("logs", "command")
        self.kubectl("delete", "pod/command")
        return output.strip()

    def volume(self, claim: str) -> Path:
        return RUN / "volumes" / self.get("pvc", claim)["spec"]["volumeName"]

    def evict(self, pod: str, status: int = 0) -> str:
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        return self.kubectl("create", "--raw", f"/api/v1/namespaces/{self.name}/pods/{pod}/eviction", "-f-", stdin=eviction, status=status)

    def describe(self) -> None:
        """Prints what helps to understand a failure."""
        for command in ["get pods,pvc -o wide", "events --types=Warning", "logs --prefix --ignore-errors --tail=40 -l !none"]:
            subprocess.run(["kubectl", "-n", self.name, *command.split()], check=False)

    def delete(self) -> None:
        run("kubectl", "delete", "namespace", self.name, "--wait=false")
