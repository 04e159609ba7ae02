"""What happens to an environment. Each scenario gets one of three core nodes under load, and leaves it so."""

import shutil
import time
from functools import partial

from cluster import RUN, api_server_stopped, cordoned, run, timed, wait
from load import expect_answers, load, sized_cluster
from release import Release


def addresses(release: Release) -> None:
    authority = release.authority()
    hosts = [release.host, f"{release.host}.cluster.local"] + [node["sql_addr"].removesuffix(":6875") for node in release.nodes()]
    for host in hosts:
        # DNS may still have the address of a pod that was just replaced.
        query = partial(release.sql, "select 1 as one", host=host, sslmode="verify-full", sslrootcert=authority)
        wait(host, query, [{"one": 1}], seconds=30)


def scale(release: Release) -> None:
    pods, kubectl = release.core_pods(), release.namespace.kubectl
    for replicas in (5, 3):
        with timed(f"helm upgrade to {replicas}"):
            release.upgrade(f"replicas={replicas}")
            assert len(release.core_nodes()) <= replicas, "the hook has not waited"
            release.wait_for_core(replicas)
    # The hook's request for three nodes is still there.
    for replicas in (4, 3):
        with timed(f"kubectl scale to {replicas}"):
            kubectl("scale", "statefulset", release.name, f"--replicas={replicas}")
            release.wait_for_core(replicas)
    assert release.core_pods() == pods, "pods were restarted"


def lost_volume(release: Release) -> None:
    namespace = release.namespace

    def wait_for_replacement(before: set[int]) -> None:
        wait("a new node", lambda: len({node["node"] for node in release.nodes()} - before), 1)
        release.wait_for_core(3)

    with timed("the leader's claim is deleted"):
        pod, nodes = release.leader(), {node["node"] for node in release.nodes()}
        namespace.kubectl("delete", f"pvc/data-{pod}", f"pod/{pod}", "--wait=false")
        wait_for_replacement(nodes)
    claims = namespace.uids("pvc")
    with timed("the leader's volume is emptied"):
        pod, nodes = release.leader(), {node["node"] for node in release.nodes()}
        with cordoned(namespace.get("pod", pod)["spec"]["nodeName"]):
            namespace.kubectl("delete", "pod", pod)
            shutil.rmtree(namespace.volume(f"data-{pod}") / "clusterd")
        wait_for_replacement(nodes)
    assert namespace.uids("pvc") == claims
    with timed("DROP NODE"):
        victim, other, _ = members = release.nodes()
        release.sql(f"drop node {victim['node']}", host=other["sql_addr"].removesuffix(":6875"))
        wait_for_replacement({node["node"] for node in members})


def size(release: Release) -> None:
    keys = release.namespace.volume(f"data-{release.name}-0") / "clusterd/secrets.key"
    keys_before = keys.read_bytes()
    with sized_cluster(release, factor=2):
        with timed("a new CLUSTER answers", seconds_max=30):
            expect_answers(release)
        release.wait_for_pool(2)
        pods = release.pool_pods()
        assert len({pod["spec"]["nodeName"] for pod in pods}) == 2, "the replicas share a host"
        for pod in pods:
            assert pod["metadata"]["labels"]["team"] == "test"
            assert pod["spec"]["containers"][0]["resources"]["requests"] == {"cpu": "50m", "memory": str(2**30)}
            assert [volume["name"] for volume in pod["spec"]["volumes"]] == ["data", "token"], "it has a service account token"
        assert [node["role"] for node in release.nodes() if node["kind"] == "pool"] == ["learner"] * 2
        with load(release, "c", pause_seconds_max=5) as reader:
            release.sql("alter cluster c set (replication factor 1)")
            release.wait_for_pool(1)
            with timed("a resize to two processes"):
                release.sql("alter cluster c set (size 'wide') with (wait until ready (timeout '120s'))")
            release.wait_for_pool(2)
            assert [(r["size"], r["processes"]) for r in release.replicas("c")] == [("wide", 2)]
        assert not reader.errors
        with timed("factor 0"):
            release.sql("alter cluster c set (replication factor 0)")
            release.wait_for_pool(0)
        release.sql("alter cluster c set (size 'small', replication factor 1)")
        expect_answers(release)
    assert keys.read_bytes() == keys_before


def lost_pool_volume(release: Release) -> None:
    with sized_cluster(release, factor=2), load(release, "c"):
        release.wait_for_pool(2)
        nodes = {node["node"] for node in release.nodes()}
        pod = release.pool_pods()[0]["metadata"]["name"]
        with timed("the replacement"):
            release.namespace.kubectl("delete", f"pvc/{pod.removesuffix('-0')}", f"pod/{pod}", "--wait=false")
            wait("a new node", lambda: len({node["node"] for node in release.nodes()} - nodes), 1)
            release.wait_for_pool(2)


def upgrade(release: Release) -> None:
    members, pods = [node["node"] for node in release.core_nodes()], release.core_pods()
    with sized_cluster(release), load(release, "c"), timed("core and pool"):
        release.upgrade("image.tag=next")
        release.wait_for_core(3)
        wait("images", lambda: [pod["spec"]["containers"][0]["image"] for pod in release.pool_pods()], ["localhost/clusterd:next"])
        release.wait_for_pool(1)
        youngest = max(release.namespace.get("pods", "-l", "clusterd/role"), key=lambda pod: pod["metadata"]["creationTimestamp"])
        assert youngest["metadata"]["labels"]["clusterd/role"] == "pool", "the pool was replaced before the core"
    assert not release.core_pods().items() & pods.items()
    assert [node["node"] for node in release.core_nodes()] == members


def eviction(release: Release) -> None:
    namespace = release.namespace
    with sized_cluster(release, factor=2), load(release, "c"):
        release.wait_for_pool(2)
        host = release.pool_pods()[0]["spec"]["nodeName"]
        with cordoned(host):
            run("kubectl", "drain", host, "--timeout=120s", f"--pod-selector=app.kubernetes.io/instance={release.name}")
            others = namespace.get("pods", "--field-selector=status.phase=Running")
            assert len(others) == 3
            for pod in others:
                assert "disruption budget" in namespace.evict(pod["metadata"]["name"], status=1)
        release.wait_for_core(3)
        release.wait_for_pool(2)


def api_outage(release: Release) -> None:
    release.sql("create cluster dropped (size 'small', replication factor 1)")
    release.wait_for_pool(1)
    release.upgrade("replicas=4")
    with api_server_stopped():
        with load(release, "dropped", pause_seconds_max=5):
            with timed("CREATE CLUSTER", seconds_max=5):
                release.sql("create cluster c (size 'small', replication factor 1)")
            release.wait_for_reason("c", "cannot connect to the Kubernetes API")
            # The length of the outage.
            time.sleep(60)
        release.sql("drop cluster dropped cascade")
    with timed("catching up"):
        release.wait_for_core(4)
        expect_answers(release)
        release.wait_for_pool(1)
    release.sql("drop cluster c")
    release.upgrade("replicas=3")
    release.wait_for_pool(0)
    release.wait_for_core(3)


def backup_and_tls(release: Release) -> None:
    namespace, kubectl = release.namespace, release.namespace.kubectl
    namespace.create_claim("backups")
    release.upgrade("backup.enabled=true", "backup.claim=backups", "backup.schedule=0 0 29 2 *", "networkPolicy.enabled=true")
    release.back_up()
    certificate, key = RUN / "given.crt", RUN / "given.key"
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate, "-subj", f"/CN={release.host}")
    kubectl("create", "secret", "tls", "given", "--cert", certificate, "--key", key)
    release.upgrade("tls.secret=given")
    release.wait_for_core(3)
    release.sql("select 1", sslmode="verify-full", sslrootcert=certificate)
    release.back_up()
    assert len(list(namespace.volume("backups").glob(f"{release.name}/backups/*.backup"))) == 2
    release.helm("rollback", "1", "--force-conflicts")
    release.wait_for_core(3)
    addresses(release)
    kubectl("delete", "pvc/backups", "secret/given")


SCENARIOS = [addresses, scale, lost_volume, size, lost_pool_volume, upgrade, eviction, api_outage, backup_and_tls]
