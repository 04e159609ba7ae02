"""Checks the chart without a cluster: its objects keep to the schemas of Kubernetes, clusterd accepts its flags,
wrong values are refused, and kubernetes.yaml is current. Needs helm.

    check.py PATH-OF-CLUSTERD
"""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import kubernetes_validate
import yaml  # type: ignore[import-untyped]

FOLDER = Path(__file__).resolve().parents[2] / "clusterd/package"
CHART = FOLDER / "chart"
# The oldest release with all the fields that are used, and the newest that is known.
VERSIONS = ["1.27", "1.37"]
# What a cluster would fill in.
VARIABLES = {"POD_NAME": "db-0", "POD_NAMESPACE": "space"}
ALL_OPTIONS = [
    "image.pullSecrets={registry},labels.team=a,passwordSecret=mine,service.type=LoadBalancer,service.annotations.a=b,tls.names={db.example.com}",
    *(f"{r}.storageClass=fast,{r}.nodeSelector.a=b,{r}.tolerations[0].key=a,{r}.podAnnotations.a=b,{r}.extraArgs={{--election=wan}}" for r in ("core", "pool")),
    "pool.sizes.big.memory=8GB,pool.sizes.big.cpu=0.5,pool.sizes.big.processes=2,pool.sizes.big.workers=2,pool.sizes.big.disk=1TB",
    "networkPolicy.enabled=true,networkPolicy.scrapers[0].namespaceSelector.matchLabels.a=b,backup.enabled=true",
    "monitoring.podMonitor.enabled=true,monitoring.podMonitor.tokenSecret=t,monitoring.rules.enabled=true,monitoring.dashboard.enabled=true",
]
VALID = [[], [*ALL_OPTIONS, "backup.claim=b"], [*ALL_OPTIONS, "backup.s3Url=s3://b/p,backup.s3Secret=s,tls.secret=given"]]
VALID.append(["enabled=true,ipv6=true,core.zoneFromNode=true,allowDegradedUpgrade=true,backup.enabled=true,backup.s3Url=s3://b,backup.serviceAccount=a"])
# With a word of the message.
INVALID = {
    "replicas=0": "replicas",
    "replica=3": "replica",
    "labels.app=other": "app",
    "pool.sizes.big.cpu=1": "memory",
    "pool.sizes.big.memory=8Gi": "memory",
    "backup.enabled=true": "backup.claim",
    "backup.enabled=true,backup.s3Url=s3://b": "s3Secret",
    "monitoring.podMonitor.enabled=true": "tokenSecret",
}


def render(settings: list[str], release: str = "db") -> subprocess.CompletedProcess[str]:
    return subprocess.run(["helm", "template", release, CHART, *(f"--set={s}" for s in settings)], capture_output=True, text=True, check=False)


def check_flags(binary: str, pod: Any) -> None:
    assert {spread.get("nodeTaintsPolicy") for spread in pod["spec"]["topologySpreadConstraints"]} == {"Honor"}
    (container,) = pod["spec"]["containers"]
    arguments = [re.sub(r"\$\((\w+)\)", lambda name: VARIABLES[name[1]], argument) for argument in container["args"]]
    subprocess.run([binary, "config", "show", *arguments], stdout=subprocess.DEVNULL, check=True)


def check_objects(binary: str, text: str) -> None:
    documents = [document for document in yaml.safe_load_all(text) if document]
    by_kind = {document["kind"]: document for document in documents}
    core = by_kind["StatefulSet"]
    pool = json.loads(core["metadata"]["annotations"]["clusterd/pool-template"])
    documents.append({"apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "pool"}, "template": pool["pod"]})
    for version in VERSIONS:
        for document in documents:
            if document["apiVersion"] != "monitoring.coreos.com/v1":
                kubernetes_validate.validate(document, version, strict=True)
    check_flags(binary, core["spec"]["template"])
    check_flags(binary, pool["pod"])
    if "PodMonitor" in by_kind:
        assert by_kind["PrometheusRule"]["spec"] == yaml.safe_load((CHART / "files/rules.yaml").read_text())
        assert json.loads(by_kind["ConfigMap"]["data"]["clusterd.json"]) == json.loads((CHART / "files/dashboard.json").read_text())


def main(binary: str) -> None:
    subprocess.run(["helm", "lint", "--strict", "--quiet", CHART], check=True)
    generated = subprocess.check_output([FOLDER / "manifests.sh"], text=True)
    assert generated == (FOLDER / "kubernetes.yaml").read_text(), "run clusterd/package/manifests.sh >clusterd/package/kubernetes.yaml"
    version = subprocess.check_output([binary, "--version"], text=True).split()[1]
    assert yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"] == version, "the chart names another release"
    for setting, word in INVALID.items():
        refused = render([setting])
        assert refused.returncode != 0 and word in refused.stderr, f"{setting}: {refused.stderr}"
    for release in ("a" * 31, "a.b", "db-hook"):
        assert "the name of the release" in render([], release).stderr, release
    from_file = subprocess.check_output(["helm", "template", "db", CHART, "-f-"], input="{image: {tag: 20261229}, ipv6: true}", text=True)
    assert '"clusterd:20261229"' in from_file and "0.0.0.0" not in from_file
    for settings in VALID:
        rendered = render(settings)
        assert rendered.returncode == 0, rendered.stderr
        check_objects(binary, rendered.stdout)
    print(f"the chart keeps to the schemas of Kubernetes {' and '.join(VERSIONS)}")


if __name__ == "__main__":
    main(sys.argv[1])
