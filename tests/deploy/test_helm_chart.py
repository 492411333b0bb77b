"""The chart installs and upgrades on a real control plane, and its pods form a cluster that survives updates."""

from __future__ import annotations

import json
import re
import secrets
import shutil
from datetime import datetime
from itertools import pairwise

import pytest
import yaml

from peercron.core.limits import MEMBERS_MAX
from peercron.system.config.fields import FIELDS
from tests.deploy import control_plane, kubelet
from tests.deploy.control_plane import CHART, IMAGE, ControlPlane, helm
from tests.machine.net.tls.certificate_authority import Authority
from tests.system.netns import Network, unavailable_reason
from tests.system.processes import wait_for

pytestmark = [pytest.mark.root, pytest.mark.timeout(900)]

WORKERS = (
    "workers.batch.existingSecret=batch,workers.batch.replicas=2,"
    "workers.hosts.existingSecret=hosts,workers.hosts.kind=DaemonSet"
)


def require(*programs):
    if missing := [name for name in programs if not shutil.which(name)]:
        pytest.skip(f"needs {', '.join(missing)} in PATH; see docs/testing.md")


class Release:
    """The release `peercron` in a new namespace that enforces the Pod Security Standard `restricted`."""

    def __init__(self, plane):
        self.plane, self.namespace = plane, f"test-{secrets.token_hex(3)}"
        self.api = f"/api/v1/namespaces/{self.namespace}"
        self.statefulset = f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/peercron"
        metadata = {"name": self.namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}
        plane.call("POST", "/api/v1/namespaces", {"metadata": metadata})

    def helm(self, *arguments):
        return helm(self.plane.folder, "--namespace", self.namespace, *arguments)

    def attempt(self, *values):
        return self.helm("upgrade", "--install", "peercron", CHART, *IMAGE, *(f"--set={each}" for each in values))

    def apply(self, *values):
        result = self.attempt(*values)
        assert (result.returncode, result.stderr) == (0, "")

    def get(self, path):
        return self.plane.call("GET", f"{self.api}/{path}")

    def create_secret(self, name, data):
        self.plane.call("POST", f"{self.api}/secrets", {"metadata": {"name": name}, "stringData": data})

    def create_certificate(self, folder):
        authority = Authority(folder)
        cert, key = authority.issue("nodes", f"*.peercron-headless.{self.namespace}.svc.cluster.local")
        files = {"tls.crt": cert, "tls.key": key, "ca.crt": authority.ca_file}
        self.create_secret("certificate", {name: path.read_text() for name, path in files.items()})


class Cluster:
    """The running pods of a release."""

    def __init__(self, release, pods):
        self.release, self.kubelet = release, pods

    def until(self, condition, what):
        wait_for(lambda: self.kubelet.sync() or condition(), what, 300)

    def wait_for_rollout(self, replicas):
        def is_done():
            found = self.release.plane.call("GET", self.release.statefulset)
            status, pods = found["status"], self.kubelet.pods.values()
            return (
                status.get("observedGeneration") == found["metadata"]["generation"]
                and status.get("updatedReplicas") == status.get("readyReplicas") == len(pods) == replicas
                and all(pod.is_ready for pod in pods)
            )

        def has_voters():
            status = json.loads(self.run("-o", "json", "status", check=False) or "{}")
            names = sorted(member["name"] for member in status.get("members", ()))
            return status.get("healthy") and status["voters"] == replicas and names == sorted(self.kubelet.pods)

        self.until(is_done, "the rollout")
        self.until(has_voters, f"{replicas} voters")

    def run(self, *arguments, check=True):
        result = self.kubelet.exec("peercron-0", "python", "-m", "peercron", *arguments)
        assert not (check and result.returncode), result.stderr
        return result.stdout


@pytest.fixture(scope="module")
def plane(tmp_path_factory):
    require(*control_plane.PROGRAMS)
    started = ControlPlane(tmp_path_factory.mktemp("kubernetes"))
    try:
        started.start()
        yield started
    finally:
        started.close()


@pytest.fixture
def release(plane):
    return Release(plane)


@pytest.fixture
def cluster(release, tmp_path):
    require(*kubelet.PROGRAMS)
    if reason := unavailable_reason():
        pytest.skip(reason)
    with Network(8) as network:
        pods = kubelet.Kubelet(release.plane, release.namespace, network, tmp_path)
        try:
            yield Cluster(release, pods)
        finally:
            pods.close()


@pytest.mark.parametrize(
    "values", ["replicas=3", f"replicas={MEMBERS_MAX},existingSecret=a,tls.existingSecret=b,{WORKERS}"]
)
def test_the_chart_passes_lint_and_uses_only_existing_variables(tmp_path, values):
    require("helm")
    result = helm(tmp_path, "lint", "--strict", CHART, *IMAGE, "--set", values)
    assert result.returncode == 0, result.stdout + result.stderr
    used = set(re.findall(r"PEERCRON_\w+", helm(tmp_path, "template", CHART, *IMAGE, "--set", values).stdout))
    assert used - {field.variable for field in FIELDS} - {"PEERCRON_CACERT"} == {"PEERCRON_ADDR", "PEERCRON_TOKEN_FILE"}


@pytest.mark.parametrize(
    ("name", "values", "message"),
    [
        ("a", "image.repository=", "image.repository is required"),
        ("a", "image.tag=", "image.tag is required"),
        ("a", "replicas=2", "replicas"),
        ("a", f"replicas={MEMBERS_MAX + 1}", "replicas"),
        ("a", "replicaCount=5", "replicaCount"),
        ("a", "workers.web.existingSecret=t", "workers need TLS"),
        ("a", "insecure=true,workers.web.replicas=2", "existingSecret"),
        ("a", "insecure=true,workers.Web_1.existingSecret=t", "Web_1"),
        (
            "a",
            "insecure=true,workers.w.existingSecret=t,workers.w.kind=DaemonSet,workers.w.replicas=2",
            "remove replicas",
        ),
        ("a.b", "replicas=3", "choose another release name"),
        ("a" * 44, "replicas=3", "choose another release name"),
    ],
)
def test_bad_values_are_refused(tmp_path, name, values, message):
    require("helm")
    result = helm(tmp_path, "template", name, CHART, *IMAGE, "--set", values)
    assert result.returncode == 1
    assert message in result.stderr


def test_optional_values_reach_the_pod(release, tmp_path):
    in_pod = {
        "imagePullSecrets": [{"name": "pull"}],
        "priorityClassName": "high",
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "cron", "operator": "Exists"}],
    }
    more = {
        "image": {"repository": "mine", "tag": 20261226},
        "spread": {"zones": "DoNotSchedule"},
        "extraVolumes": [{"name": "work", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "work", "mountPath": "/work"}],
    }
    (tmp_path / "values.yaml").write_text(yaml.safe_dump(in_pod | more))
    result = release.helm("install", "peercron", CHART, "--values", tmp_path / "values.yaml")
    assert result.returncode == 0, result.stderr
    pod = release.plane.call("GET", release.statefulset)["spec"]["template"]["spec"]
    assert {key: pod[key] for key in in_pod} == in_pod
    assert pod["containers"][0]["image"] == "mine:20261226"
    assert pod["containers"][0]["volumeMounts"][-1:] == more["extraVolumeMounts"]
    spread = {each["topologyKey"]: each["whenUnsatisfiable"] for each in pod["topologySpreadConstraints"]}
    assert spread == {"topology.kubernetes.io/zone": "DoNotSchedule", "kubernetes.io/hostname": "ScheduleAnyway"}
    assert release.get("services/peercron-headless")["spec"]["publishNotReadyAddresses"]


def test_the_secret_and_the_founders_outlive_upgrades_and_the_release(release):
    def kept():
        return [release.get(path)["data"] for path in ("secrets/peercron-secret", "configmaps/peercron-founders")]

    release.apply("replicas=4")
    before = kept()
    release.apply("replicas=5")
    assert kept() == before
    assert "replicas cannot go from 5 to 4" in release.attempt("replicas=4").stderr
    assert "clusterDomain cannot change" in release.attempt("replicas=5", "clusterDomain=other").stderr
    assert release.plane.call("GET", release.statefulset)["spec"]["replicas"] == 5
    assert release.helm("uninstall", "peercron").returncode == 0
    assert "replicas must be at least 4" in release.attempt("replicas=3").stderr
    release.apply("replicas=9")
    assert kept() == before
    assert release.plane.request("PATCH", f"{release.api}/secrets/peercron-secret", {"data": {"secret": ""}})[0] == 422


@pytest.mark.exhaustive
@pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "tls"])
def test_the_pods_form_a_cluster_and_a_rolling_update_loses_and_doubles_no_slot(release, cluster, tmp_path, has_tls):
    values, pods = [], cluster.kubelet
    if has_tls:
        release.create_certificate(tmp_path)
        release.create_secret("own", {"secret": secrets.token_hex(32)})
        values = ["tls.existingSecret=certificate", "existingSecret=own"]
    release.apply(*values)
    cluster.wait_for_rollout(3)
    without_token = pods.exec("peercron-1", "env", "-u", "PEERCRON_TOKEN_FILE", "python", "-m", "peercron", "status")
    assert without_token.returncode == 1
    assert "token" in without_token.stderr

    record = tmp_path / "slots"
    record.touch()
    record.chmod(0o666)
    policies = ("--every", "1s", "--misfire", "all", "--overlap", "allow")
    cluster.run("job", "add", "tick", *policies, "--shell", f'echo "$PEERCRON_SLOT" >> {record}')

    def wait_for_more_slots():
        count = len(record.read_text().split())
        cluster.until(lambda: len(record.read_text().split()) >= count + 3, "three more slots")

    wait_for_more_slots()
    addresses = {pod.host.address for pod in pods.pods.values()}
    release.apply(*values, "image.tag=2", "extraEnv[0].name=PEERCRON_DC,extraEnv[0].value=new")
    cluster.wait_for_rollout(3)
    wait_for_more_slots()

    assert (pods.stopped, pods.restarted) == ([0, 0, 0], [])
    assert all(pod.environ["PEERCRON_DC"] == "new" and pod.host.address not in addresses for pod in pods.pods.values())
    slots = sorted(map(datetime.fromisoformat, record.read_text().split()))
    # The run of the newest slot may have overtaken the one before it.
    assert {(later - earlier).total_seconds() for earlier, later in pairwise(slots[:-1])} == {1}
    assert len(set(slots)) == len(slots)
    assert [line for name in pods.pods for line in pods.log(name).splitlines() if '"settings"' in line] == []


@pytest.mark.exhaustive
def test_tls_is_turned_on_by_an_upgrade_and_deleting_all_pods(release, cluster, tmp_path):
    pods = cluster.kubelet
    release.apply()
    cluster.wait_for_rollout(3)
    cluster.run("job", "add", "kept", "--every", "1h", "--shell", "true")
    release.create_certificate(tmp_path)
    release.apply("tls.existingSecret=certificate")
    cluster.until(lambda: pods.stopped and len(pods.pods) == 3, "the first new pod")
    release.plane.call("DELETE", f"{release.api}/pods")
    cluster.until(lambda: len(pods.stopped) >= 4, "all pods to stop")
    cluster.wait_for_rollout(3)
    assert all(pod.environ["PEERCRON_ADDR"].startswith("https:") for pod in pods.pods.values())
    assert "kept" in cluster.run("-o", "name", "job", "list")


@pytest.mark.exhaustive
def test_the_cluster_grows_shrinks_and_replaces_a_lost_volume(release, cluster):
    plane, pods = release.plane, cluster.kubelet
    release.apply()
    cluster.wait_for_rollout(3)
    cluster.run("job", "add", "kept", "--every", "1h", "--shell", "true")
    release.apply("replicas=5")
    cluster.wait_for_rollout(5)
    assert pods.stopped == []

    for last in (4, 3):
        plane.call("PATCH", f"{release.statefulset}/scale", {"spec": {"replicas": last}})
        cluster.until(lambda last=last: len(pods.pods) == last, "the pod to stop")
        cluster.run("member", "remove", "--yes", f"peercron-{last}")
        plane.call("DELETE", f"{release.api}/persistentvolumeclaims/data-peercron-{last}")
    release.apply("replicas=3")
    cluster.wait_for_rollout(3)

    def evict(name):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return plane.request("POST", f"{release.api}/pods/{name}/eviction", eviction)[0]

    plane.call("DELETE", f"{release.api}/persistentvolumeclaims/data-peercron-0")
    cluster.until(lambda: evict("peercron-0") == 201, "the disruption budget to allow one eviction")
    assert evict("peercron-1") == 429
    cluster.until(lambda: len(pods.stopped) == 3, "the evicted pod to stop")
    cluster.until(lambda: "peercron-0" in pods.pods and pods.pods["peercron-0"].is_ready, "the new pod")
    cluster.wait_for_rollout(3)
    assert "kept" in cluster.run("-o", "name", "job", "list")


@pytest.mark.exhaustive
@pytest.mark.parametrize("has_tls", [False, True], ids=["insecure", "tls"])
def test_workers_join_and_a_rolling_update_loses_no_slot_and_leaves_no_row(release, cluster, tmp_path, has_tls):
    values, pods = ["tls.existingSecret=certificate" if has_tls else "insecure=true"], cluster.kubelet
    release.plane.request("POST", "/api/v1/nodes", {"metadata": {"name": kubelet.NODE}})
    release.plane.call("PATCH", f"/api/v1/nodes/{kubelet.NODE}", {"spec": {"taints": None}})
    release.create_certificate(tmp_path)
    release.apply(*values)
    cluster.wait_for_rollout(3)
    for group in ("batch", "hosts"):
        token = cluster.run("token", "create", group, "--scope", "worker", "--group", group)
        release.create_secret(group, {"token": token})

    def wait_for_workers(image):
        def are_online():
            workers = {name: pod for name, pod in pods.pods.items() if "-worker-" in name}
            if len(workers) != 3 or any(pod.container["image"] != image for pod in workers.values()):
                return False
            rows = json.loads(cluster.run("-o", "json", "worker", "list"))
            names = {pod.environ["PEERCRON_NAME"] for pod in workers.values()}
            return sorted((row["name"], row["state"]) for row in rows) == sorted((name, "online") for name in names)

        cluster.until(are_online, "three workers, and no others")

    release.apply(*values, WORKERS)
    wait_for_workers("peercron:1")
    assert all(
        not list(tmp_path.glob(f"{pod.manifest['metadata']['uid']}-*/*.key"))
        for name, pod in pods.pods.items()
        if "-worker-" in name
    )
    record = tmp_path / "slots"
    record.touch()
    record.chmod(0o666)
    policies = ("--every", "1s", "--misfire", "all", "--overlap", "allow", "--workers", "batch")
    cluster.run("job", "add", "tick", *policies, "--shell", f'echo "$PEERCRON_SLOT" >> {record}')
    cluster.until(record.read_text, "the first slot")

    release.apply(*values, WORKERS, "workers.batch.image.tag=2,workers.hosts.image.tag=2")
    wait_for_workers("peercron:2")
    count = len(record.read_text().split())
    cluster.until(lambda: len(record.read_text().split()) >= count + 3, "three more slots")
    assert (pods.stopped, pods.restarted) == ([0, 0, 0], [])
    slots = sorted(map(datetime.fromisoformat, record.read_text().split()))
    assert {(later - earlier).total_seconds() for earlier, later in pairwise(slots[:-1])} == {1}
    assert json.loads(cluster.run("-o", "json", "status"))["healthy"]
    assert [line for name in pods.pods for line in pods.log(name).splitlines() if '"settings"' in line] == []
