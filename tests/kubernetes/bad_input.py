"""Mistakes and faults: the reason is shown, the rest keeps serving, and all continues once they are corrected."""

import base64
import json
import subprocess

import psycopg
from cluster import HERE, RUN, cordoned, mounted_volumes, wait
from load import expect_answers, load, sized_cluster
from release import CHART, Release


def bad_size(release: Release) -> None:
    try:
        release.sql("create cluster c (size 'enormous')")
    except psycopg.Error as error:
        assert "enormous" in str(error) and "wide" in str(error), error
    else:
        raise AssertionError("an unknown size is accepted")
    with sized_cluster(release), load(release, "c", pause_seconds_max=5):
        release.sql("alter cluster c set (size 'huge')")
        release.wait_for_reason("c", "Insufficient memory")


def bad_image(release: Release) -> None:
    release.upgrade("pool.image=localhost/missing:1")
    with sized_cluster(release):
        release.wait_for_reason("c", "localhost/missing:1")
        release.upgrade("pool.image=")
        expect_answers(release)
        release.wait_for_pool(1)


def quota(release: Release) -> None:
    release.namespace.kubectl("create", "quota", "few", "--hard=pods=3")
    with sized_cluster(release):
        release.wait_for_reason("c", "exceeded quota")
        release.namespace.kubectl("delete", "quota", "few")
        expect_answers(release)


def missing_permission(release: Release) -> None:
    patch = [{"op": "replace", "path": "/rules/0/verbs", "value": ["get", "list"]}]
    release.namespace.kubectl("patch", "role", release.name, "--type=json", "-p", json.dumps(patch))
    with sized_cluster(release):
        release.wait_for_reason("c", 'cannot create resource "statefulsets"')
        release.upgrade()
        expect_answers(release)


def expired_token(release: Release) -> None:
    pods = release.core_pods()
    files = [file for pod in release.namespace.get("pods") for file in mounted_volumes(pod).glob("*projected/*/token")]
    tokens = {file: file.read_text() for file in files}
    assert len(tokens) == 3

    def is_reported() -> bool:
        # Again and again, because the kubelet repairs the file.
        for file, token in tokens.items():
            file.write_text(expired(token))
        return "token has expired" in str(release.replicas("c"))

    assert not is_reported()
    with sized_cluster(release):
        wait("the reason", is_reported)
        for file, token in tokens.items():
            file.write_text(token)
        expect_answers(release)
    assert release.core_pods() == pods


def expired(token: str) -> str:
    """The API server issues no token for less than ten minutes, so this signs one with the key from start.sh."""

    def encode(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    header, payload, _ = token.split(".")
    claims = json.loads(base64.urlsafe_b64decode(payload + "=="))
    issued = claims["iat"] - 7200
    claims |= {"iat": issued, "nbf": issued, "exp": issued + 3600}
    signed = f"{header}.{encode(json.dumps(claims).encode())}"
    signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", RUN / "accounts.key"], input=signed.encode())
    return f"{signed}.{encode(signature)}"


def foreign_objects(release: Release) -> None:
    """Somebody's Secrets have the names that the next pool nodes would get."""
    namespace = release.namespace
    with sized_cluster(release):
        release.wait_for_pool(1)
        prefix, replica, _, _ = release.pool_pods()[0]["metadata"]["name"].rsplit("-", 3)
    names = [f"{prefix}-r{int(replica[1:]) + step}-p0" for step in (1, 2, 3)]
    for name in names:
        namespace.kubectl("create", "secret", "generic", name, "--from-literal=token=theirs")
    before = namespace.get("secrets", *names)
    with sized_cluster(release):
        release.wait_for_reason("c", "belongs to somebody else")
    assert namespace.get("secrets", *names) == before
    namespace.kubectl("delete", "secrets", *names)


def refused_scale_down(release: Release) -> None:
    release.sql("create cluster needy (processes 3, replication factor 1)")
    pods = release.core_pods()
    output = release.upgrade("replicas=2", "scaleDownTimeoutSeconds=25", status=1)
    assert f"has not removed {release.name}-2" in output and "needy" in output, output
    release.wait_for_core(3)
    release.sql("drop cluster needy")
    release.upgrade()
    release.wait_for_core(3)
    assert release.core_pods() == pods


def degraded_upgrade(release: Release) -> None:
    """With the first pod down, a rolling update would stop the last one too."""
    namespace, first = release.namespace, f"{release.name}-0"
    with cordoned(namespace.get("pod", first)["spec"]["nodeName"]):
        namespace.kubectl("delete", "pod", first)
        output = release.upgrade("core.podAnnotations.changed=now", "scaleDownTimeoutSeconds=5", status=1)
        assert f"{first} is not ready" in output, output
    release.upgrade()
    release.wait_for_core(3)
    annotations = namespace.get("secret", f"{release.name}-password")["metadata"]["annotations"]
    assert "Prune=false" in annotations["argocd.argoproj.io/sync-options"]


def interrupted_scale_down(release: Release) -> None:
    """The hook removes two nodes, among them the leader, but Helm never changes the StatefulSet."""
    namespace, first = release.namespace, f"{release.name}-0"
    while release.leader() == first:
        namespace.kubectl("delete", "pod", first)
        release.wait_for_core(3)
    hook = release.helm("template", CHART, "-f", HERE / "values.yaml", "--set=replicas=1", "--show-only=templates/hook.yaml")
    namespace.kubectl("apply", "-f-", stdin=hook)
    wait("members", lambda: [node["pod"] for node in release.nodes()], [first])
    for pod in (f"{release.name}-1", f"{release.name}-2"):
        namespace.kubectl("wait", "pod", pod, "--for=condition=Ready=false", "--timeout=60s")
        assert "removed" in namespace.kubectl("logs", pod)
        assert namespace.get("pod", pod)["status"]["containerStatuses"][0]["restartCount"] == 0
    release.upgrade()
    release.wait_for_core(3)


def deleted_objects(release: Release) -> None:
    """The leader creates again what it has created."""
    namespace = release.namespace
    with sized_cluster(release):
        release.wait_for_pool(1)
        names, nodes = sorted(namespace.uids()), [node["node"] for node in release.nodes()]
        namespace.kubectl("delete", f"secret/{release.name}-tokens", f"configmap/{release.name}-status")
        namespace.kubectl("delete", "secrets,pdb,statefulsets", "-l", release.pool_selector, "--cascade=foreground")
        wait("objects", lambda: sorted(namespace.uids()), names)
        expect_answers(release)
        assert [node["node"] for node in release.nodes()] == nodes


SCENARIOS = [bad_size, bad_image, quota, missing_permission, expired_token, foreign_objects, refused_scale_down]
SCENARIOS += [degraded_upgrade, interrupted_scale_down, deleted_objects]
