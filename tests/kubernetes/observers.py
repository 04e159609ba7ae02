"""Other programs against the environment: jepsen and Prometheus."""

import os
import tempfile
from pathlib import Path

from cluster import HERE, RUN, SOURCE, cordoned, run
from load import sized_cluster
from prometheus import LOGIN, WORKLOAD, Prometheus, pods_job
from release import Release


def jepsen(release: Release) -> None:
    program, folder = SOURCE / "jepsen", Path(tempfile.mkdtemp(prefix="jepsen-", dir=RUN))
    kubectl, pod = f"kubectl -n {release.namespace.name}", f"{release.name}-$((JEPSEN_ROUND % 3))"
    ready = f"{kubectl} rollout status statefulset/{release.name}"
    cut = f"bash {HERE}/cut.sh {release.namespace.name} {pod}"
    databases = release.sql("show databases")
    os.environ["PGPASSWORD"] = release.password
    output = run(
        *(program, "run", f"--node=postgres://clusterd@{release.host}:6875/clusterd", "--tls-ca", release.authority(), "--out", folder),
        *("--seconds=100", "--clients=2", "--rate=100", "--fault-seconds=5", "--quiet-seconds=5", "--command-timeout=120"),
        *("--fault", "delete-pod", f"{kubectl} delete pod {pod} --grace-period=1", ready),
        *("--fault", "cut-off", f"{cut} start", f"{cut} heal && {ready}"),
    )
    print(output)
    for workload in ("append", "register"):
        planted = folder / f"stale-{workload}.jsonl"
        run(program, "plant", folder / "history.jsonl", planted, "--workload", workload)
        assert "invalid" in run(program, "check", planted, status=1)
    release.wait_for_core(3)
    assert release.sql("show databases") == databases


def prometheus(release: Release) -> None:
    namespace, alert = release.namespace, "ClusterdNodeUnreachable"
    (row,) = [release.sql(statement) for statement in LOGIN][-1]
    job = pods_job(
        RUN,
        namespace=namespace.name,
        release=release.name,
        server_name=release.host,
        authority=release.authority().read_text(),
        token=next(iter(row.values())),
        kubeconfig=RUN / "admin.conf",
    )
    with Prometheus(RUN, [job]) as server:
        with sized_cluster(release):
            server.wait_for_targets(job, 4)
            for statement in WORKLOAD:
                release.sql(statement)
            server.check_panels(job)
        server.wait_for_targets(job, 3)
        assert alert not in server.fired(job)
        pod = release.leader()
        # A pod that is back at once rightly fires nothing.
        with cordoned(namespace.get("pod", pod)["spec"]["nodeName"]):
            namespace.kubectl("delete", "pod", pod, "--grace-period=1")
            server.wait_for_alert(job, alert)
        release.wait_for_core(3)
        server.wait_for_no_alert(job, alert)
        print(f"    fired: {server.fired(job)}")
    release.sql("drop schema monitored cascade")


SCENARIOS = [jepsen, prometheus]
