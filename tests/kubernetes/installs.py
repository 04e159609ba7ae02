"""Ways to get and to end an environment. Each scenario gets an empty namespace."""

import re

from cluster import HERE, SOURCE, Namespace, cordoned, timed, wait
from load import expect_answers, load, sized_cluster
from release import CHART, Release

MANIFESTS = SOURCE / "clusterd/package/kubernetes.yaml"


def uninstall(namespace: Namespace) -> None:
    release = Release(namespace, "db")
    release.install()
    release.sql("create cluster c (size 'small', replication factor 1)")
    kept = [f"PersistentVolumeClaim/data-db-{ordinal}" for ordinal in range(3)] + ["Secret/db-password"]
    with load(release, "c", pause_seconds_max=300):
        with timed("uninstall"):
            release.helm("uninstall")
            wait("what is left", lambda: sorted(namespace.uids()), kept)
        assert "set replicas=3" in release.helm("install", CHART, "-f", HERE / "values.yaml", "--set=replicas=2", status=1)
        release.helm("uninstall")
        with timed("an install on the kept claims"):
            release.install()
    release.wait_for_pool(1)
    with load(release, pause_seconds_max=300):
        members = [node["node"] for node in release.core_nodes()]
        namespace.kubectl("scale", "statefulset/db", "--replicas=0")
        wait("pods", release.core_pods, {})
        namespace.kubectl("scale", "statefulset/db", "--replicas=3")
        release.wait_for_core(3)
        assert [node["node"] for node in release.core_nodes()] == members


def restore(namespace: Namespace) -> None:
    old, new = Release(namespace, "old"), Release(namespace, "new")
    namespace.create_claim("backups")
    old.install("--set=backup.enabled=true,backup.claim=backups,backup.schedule=0 0 29 2 *", replicas=1)
    old.sql("create table kept (id int); insert into kept values (7)")
    old.back_up()
    namespace.create_claim("data-new-0", app="new")
    namespace.run_clusterd("restore", "/backups/old", backups="backups", data="data-new-0")
    new.password = old.password
    new.install("--set=passwordSecret=old-password", replicas=1)
    new.upgrade("replicas=3")
    new.wait_for_core(3)
    assert new.sql("select id from kept") == [{"id": 7}]


def recovery(namespace: Namespace) -> None:
    """Two of three volumes are lost."""
    release = Release(namespace, "db")
    release.install()
    with sized_cluster(release):
        release.sql("create table kept (id int); insert into kept values (7)")
        release.wait_for_pool(1)
        host = namespace.get("pod", "db-1")["spec"]["nodeName"]
        namespace.kubectl("scale", "statefulset/db", "--replicas=0")
        wait("pods", release.core_pods, {})
        namespace.kubectl("delete", "pvc", "data-db-0", "data-db-2")
        namespace.kubectl("delete", "statefulsets,pvc,secrets", "-l", release.pool_selector)
        (environment,) = re.findall(r"--confirm (\w+)", namespace.run_clusterd("recover", "plan", data="data-db-1"))
        namespace.run_clusterd("recover", "apply", f"--confirm={environment}", data="data-db-1")
        with timed("from the recovered node to three, and the pool"):
            # Or the empty db-0 could take the only host on which db-1 can run.
            with cordoned(host):
                namespace.kubectl("scale", "statefulset/db", "--replicas=3")
                wait("scheduled pods", lambda: ["nodeName" in pod["spec"] for pod in namespace.get("pods", "-l", "app=db")], [True, False, True])
            release.wait_for_core(3)
            expect_answers(release)
            release.wait_for_pool(1)
        assert release.sql("select id from kept") == [{"id": 7}]


def all_volumes_lost(namespace: Namespace) -> None:
    """No empty environment takes the place of the lost one."""
    release = Release(namespace, "db")
    release.install(replicas=1)
    namespace.kubectl("delete", "pvc/data-db-0", "pod/db-0")
    release.upgrade()
    namespace.kubectl("wait", "pod/db-0", "--for=create", "--timeout=120s")
    namespace.kubectl("wait", "pod/db-0", "--for=jsonpath={.status.phase}=Running", "--timeout=120s")
    wait("the log", lambda: "waiting for a token" in namespace.kubectl("logs", "db-0"))
    assert list(namespace.get("secret", "db-tokens")["data"]) == ["founders"]
    (container,) = namespace.get("pod", "db-0")["status"]["containerStatuses"]
    assert not container["ready"] and container["restartCount"] == 0


def two_environments(namespace: Namespace) -> None:
    """Their names are similar, and their pool nodes have the same ids."""
    first, second = Release(namespace, "db"), Release(namespace, "db-1")
    first.install(replicas=1)
    second.install(replicas=1)
    with sized_cluster(second), load(second, "c", pause_seconds_max=5):
        second.wait_for_pool(1)
        before = namespace.uids(selector="app.kubernetes.io/instance=db-1")
        with sized_cluster(first):
            expect_answers(first)
        with load(first):
            for replicas in (3, 1):
                first.upgrade(f"replicas={replicas}")
                first.wait_for_core(replicas)
        first.helm("uninstall")
        wait("what is left", lambda: list(namespace.uids(selector="app.kubernetes.io/instance=db")), ["Secret/db-password"])
        assert namespace.uids(selector="app.kubernetes.io/instance=db-1") == before
        second.wait_for_core(1)


def manifests(namespace: Namespace) -> None:
    release = Release(namespace, "clusterd")
    with timed("kubectl apply"):
        apply_manifests(release)
    with sized_cluster(release, size="xsmall"):
        expect_answers(release)


def adoption_by_helm(namespace: Namespace) -> None:
    release = deploy_released(namespace)
    claims = namespace.uids("pvc")
    flags = ("--take-ownership", "--force-conflicts")
    with load(release):
        # The hook runs the image first, so a wrong one changes nothing.
        pods = release.core_pods()
        release.helm("install", CHART, "--set=image.repository=localhost/missing", "--timeout=10s", *flags, status=1)
        assert release.core_pods() == pods
        with timed("helm upgrade --install"):
            release.helm("upgrade", CHART, "--install", "-f", HERE / "values.yaml", *flags)
            release.wait_for_core(3)
        check_adopted(release, claims, "small")


def adoption_by_manifests(namespace: Namespace) -> None:
    release = deploy_released(namespace)
    claims = namespace.uids("pvc")
    with load(release):
        with timed("kubectl apply"):
            apply_manifests(release)
        check_adopted(release, claims, "xsmall")


def apply_manifests(release: Release) -> None:
    text = re.sub(r'"clusterd:[0-9.]+"', '"localhost/clusterd:current"', MANIFESTS.read_text())
    release.namespace.kubectl("apply", "-f-", stdin=text)
    release.wait_for_core(3)


def deploy_released(namespace: Namespace) -> Release:
    """As the manual of 0.2.0 says."""
    release, image, kubectl = Release(namespace, "clusterd"), "localhost/clusterd:0.2.0", namespace.kubectl
    namespace.enforce("baseline")
    token = namespace.run_clusterd("token", "new", tag="0.2.0")
    kubectl("create", "secret", "generic", "clusterd", f"--from-literal=token={token}", "--from-literal=founders=3")
    kubectl("create", "secret", "generic", "clusterd-password", "--from-literal=password=from the old manual")
    kubectl("apply", "-f-", stdin=(HERE / "manifests-0.2.0.yaml").read_text().replace("image: clusterd", f"image: {image}"))
    release.wait_for_rollout()
    wait("versions", lambda: [node["version"] for node in release.nodes()], ["0.2.0"] * 3)
    namespace.enforce("restricted")
    return release


def check_adopted(release: Release, claims: dict[str, str], size: str) -> None:
    assert release.namespace.uids("pvc") == claims
    assert [node["node"] for node in release.nodes() if node["version"] != "0.2.0"] == [1, 2, 3]
    release.namespace.kubectl("delete", "secret", "clusterd")
    release.namespace.kubectl("delete", "pod", "clusterd-0")
    release.wait_for_core(3)
    with sized_cluster(release, size=size):
        expect_answers(release)


SCENARIOS = [uninstall, restore, recovery, all_volumes_lost, two_environments, manifests, adoption_by_helm, adoption_by_manifests]
