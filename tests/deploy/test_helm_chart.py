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
from tests.deploy.control_plane import CHART, IMAGE, ControlPlane, helm, run_client
from tests.e2e.netns import Network, unavailable_reason
from tests.e2e.processes import wait_for
from tests.style.project_tools import ROOT
from tests.system.net.tls.certificate_authority import Authority

pytestmark = [pytest.mark.root, pytest.mark.timeout(900)]

ZONE = "topology.kubernetes.io/zone"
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

    def pods(self):
        return {pod["metadata"]["name"]: pod for pod in self.get("pods")["items"]}

    def variables(self):
        (container,) = self.plane.call("GET", self.statefulset)["spec"]["template"]["spec"]["containers"]
        return {variable["name"]: variable.get("value") for variable in container["env"]}

    def report(self, ordinal, *, is_ready):
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": "2020-01-01T00:00:00Z"}
        status = {"phase": "Running", "conditions": [ready]}
        self.plane.call("PATCH", f"{self.api}/pods/peercron-{ordinal}/status", {"status": status})

    def report_ready(self, *ordinals, voters=3):
        """Report these pods as ready and the others as not ready, and wait until the StatefulSet has counted them."""
        wait_for(lambda: len(self.pods()) == voters, "the pods")
        for ordinal in range(voters):
            self.report(ordinal, is_ready=ordinal in ordinals)
        wait_for(lambda: self.status().get("readyReplicas", 0) == len(ordinals), "the number of ready pods")

    def status(self):
        return self.plane.call("GET", self.statefulset)["status"]

    def images(self):
        """Return the tag of each voter's image, by ordinal."""
        return [pod["spec"]["containers"][0]["image"].partition(":")[2] for _, pod in sorted(self.pods().items())]

    def wait_for_policy(self):
        """Wait until the API server has loaded the admission policy, which takes it up to a second."""
        fewer = {"spec": {"replicas": 1}}
        wait_for(lambda: self.plane.request("PATCH", f"{self.statefulset}?dryRun=All", fewer)[0] == 422, "the policy")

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
def add_host(plane):
    """Return a function that adds a host. Other pods have requested `load` percent of its processors and memory."""
    names = []

    def add(release, zone, cpus, load):
        names.append(name := f"{release.namespace}-{len(names)}")
        labels = {"kubernetes.io/hostname": name} | ({ZONE: zone} if zone else {})
        size = {"cpu": str(cpus), "memory": f"{cpus * 4000}Mi", "pods": "110"}
        node = {"metadata": {"name": name, "labels": labels}, "status": {"capacity": size, "allocatable": size}}
        plane.call("POST", "/api/v1/nodes", node)
        plane.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": None}})
        requests = {"cpu": f"{cpus * 10 * load}m", "memory": f"{cpus * 40 * load}Mi"}
        spec = {"nodeName": name, "containers": [{"name": "a", "image": "a", "resources": {"requests": requests}}]}
        plane.call("POST", "/api/v1/namespaces/default/pods", {"metadata": {"name": name}, "spec": spec})
        return name

    yield add
    for name in names:
        plane.call("DELETE", f"/api/v1/nodes/{name}")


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


def rendered(folder, *arguments):
    """Return the objects that `helm template` prints."""
    require("helm")
    result = helm(folder, "template", "peercron", CHART, *IMAGE, *arguments)
    assert result.returncode == 0, result.stderr
    return [each for each in yaml.safe_load_all(result.stdout) if each]


def pod_specs(objects):
    return [each["spec"]["template"]["spec"] for each in objects if "template" in each.get("spec", ())]


@pytest.mark.parametrize(
    "values",
    [
        "replicas=3",
        f"tls.auto=true,{WORKERS}",
        f"replicas={MEMBERS_MAX},existingSecret=a,tls.existingSecret=b,{WORKERS}",
    ],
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
        ("a", "tls.auto=true,tls.existingSecret=t", "set only one of them"),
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
    preferred = "preferredDuringSchedulingIgnoredDuringExecution"
    in_pod = {
        "imagePullSecrets": [{"name": "pull"}],
        "priorityClassName": "high",
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "cron", "operator": "Exists"}],
    }
    more = {
        "image": {"repository": "mine", "tag": 20261226},
        "spread": {"zones": "DoNotSchedule"},
        "affinity": {"podAntiAffinity": {preferred: [{"weight": 1, "podAffinityTerm": {"topologyKey": "rack"}}]}},
        "tls": {"extraNames": ["cron.example.org"]},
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
    keys = [term["podAffinityTerm"]["topologyKey"] for term in pod["affinity"]["podAntiAffinity"][preferred]]
    assert keys == ["rack", "kubernetes.io/hostname", ZONE]
    service = f"peercron.{release.namespace}"
    names = ["peercron", service, f"{service}.svc", f"{service}.svc.cluster.local", "cron.example.org"]
    assert release.variables()["PEERCRON_TLS_NAME"].split(",") == names
    assert release.get("services/peercron-headless")["spec"]["publishNotReadyAddresses"]


@pytest.mark.parametrize(
    ("arguments", "ids"),
    [
        ((), (10001, 10001, 10001)),
        (("--api-versions=security.openshift.io/v1",), (None, None, None)),
        (("--set=podSecurityContext.runAsUser=1000680000,podSecurityContext.runAsGroup=0",), (1000680000, 0, 10001)),
    ],
    ids=["default", "openshift", "given"],
)
def test_the_ids_of_voters_and_workers_are_not_fixed(tmp_path, arguments, ids):
    specs = pod_specs(rendered(tmp_path, f"--set=tls.auto=true,{WORKERS}", *arguments))
    assert [tuple(map(spec["securityContext"].get, ("runAsUser", "runAsGroup", "fsGroup"))) for spec in specs] == [
        ids
    ] * 3


@pytest.mark.parametrize(
    ("values", "scheme"), [("replicas=3", "http"), ("tls.auto=true", "https"), ("tls.existingSecret=a", "https")]
)
def test_each_port_declares_its_protocol_and_helm_template_has_tls_only_on_request(tmp_path, values, scheme):
    objects = rendered(tmp_path, "--set", values)
    ports = [port for each in objects if each["kind"] == "Service" for port in each["spec"]["ports"]]
    assert {(port["name"], port["appProtocol"]) for port in ports} == {("peers", "tcp"), (scheme, scheme)}
    (container,) = pod_specs(objects)[0]["containers"]
    assert [port["name"] for port in container["ports"]] == ["peers", scheme]
    assert container["readinessProbe"]["httpGet"] == {"path": "/readyz", "port": scheme, "scheme": scheme.upper()}


@pytest.mark.parametrize(
    ("hosts", "zones"),
    [
        pytest.param([("", 64, 0), ("", 2, 90), ("", 4, 80)], 1, id="no labels"),
        pytest.param([("a", 64, 0), ("a", 2, 90), ("a", 4, 80)], 1, id="one zone"),
        pytest.param([("a", 64, 0), ("a", 64, 0), ("a", 64, 0), ("b", 2, 90), ("c", 4, 80)], 3, id="three zones"),
        pytest.param([("a", 64, 0), ("", 2, 90), ("", 4, 80)], 2, id="one host with a label"),
        pytest.param([("", 64, 0), ("a", 2, 90), ("a", 4, 80)], 2, id="one host without a label"),
        pytest.param([("", 2, 0)], 1, id="one host"),
    ],
)
def test_the_scheduler_spreads_the_voters_over_hosts_of_unequal_size_and_load(release, add_host, hosts, zones):
    zone_of = {add_host(release, *host): host[0] for host in hosts}
    for ordinal in range(3):
        claim = {"namespace": release.namespace, "name": f"data-peercron-{ordinal}"}
        spec = {"capacity": {"storage": "8Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}
        volume = {"metadata": {"name": f"{release.namespace}-{ordinal}"}, "spec": spec | {"claimRef": claim}}
        release.plane.call("POST", "/api/v1/persistentvolumes", volume)
    release.apply()

    def placed():
        return [pod["spec"]["nodeName"] for pod in release.pods().values() if "nodeName" in pod["spec"]]

    wait_for(lambda: len(placed()) == 3, "the scheduler", 60)
    assert len(set(placed())) == min(3, len(hosts))
    assert len({zone_of[name] for name in placed()}) == zones


def test_a_new_cluster_has_tls_and_keeps_its_choice(release):
    release.create_secret("short", {"secret": "a" * 31 + "\n"})
    assert "must have at least 32 bytes" in release.attempt("existingSecret=short").stderr
    assert "https://peercron." in release.attempt().stdout
    release.apply("image.tag=2")
    assert release.variables()["PEERCRON_TLS"] == "auto"
    release.apply("tls.auto=false")
    assert release.helm("uninstall", "peercron").returncode == 0
    release.apply()
    assert "PEERCRON_TLS" not in release.variables()


@pytest.mark.parametrize("flag", ["--reuse-values", "--reset-then-reuse-values"])
def test_an_upgrade_of_an_earlier_chart_turns_no_tls_on(release, tmp_path, flag):
    # The earlier chart lacked these values, and its list of founders said nothing about TLS.
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    values = {key: values[key] for key in values.keys() - {"updateStrategy", "admissionPolicy", "podSecurityContext"}}
    earlier = tmp_path / "peercron"
    (earlier / "templates").mkdir(parents=True)
    shutil.copy(CHART / "Chart.yaml", earlier)
    (earlier / "values.yaml").write_text(yaml.safe_dump(values | {"tls": {"existingSecret": ""}}))
    (founders,) = (each for each in rendered(tmp_path, "-n", release.namespace) if each["kind"] == "ConfigMap")
    del founders["metadata"]["annotations"]["peercron/tls"]
    (earlier / "templates" / "founders.yaml").write_text(yaml.safe_dump(founders))
    assert release.helm("install", "peercron", earlier, *IMAGE).returncode == 0
    result = release.helm("upgrade", "peercron", CHART, flag)
    assert result.returncode == 0, result.stderr
    assert "PEERCRON_TLS" not in release.variables()
    assert "The cluster has no TLS" in result.stdout
    assert ("no admission policy" in result.stdout) == (flag == "--reuse-values")


@pytest.mark.parametrize("guard", ["chart", "policy"])
def test_no_update_stops_a_second_voter_and_each_fault_has_a_way_out(release, guard):
    def change(tag, strategy="RollingUpdate"):
        """Return why the change is refused, or ""."""
        if guard == "chart":
            return release.attempt("admissionPolicy=false", f"image.tag={tag}", f"updateStrategy={strategy}").stderr
        template = release.plane.call("GET", release.statefulset)["spec"]["template"]
        template["spec"]["containers"][0]["image"] = f"peercron:{tag}"
        update = {"type": strategy, "rollingUpdate": None if strategy == "OnDelete" else {"partition": 0}}
        spec = {"template": template, "updateStrategy": update}
        return release.plane.request("PATCH", release.statefulset, {"spec": spec})[1].get("message", "")

    def wait_for_images(*tags):
        wait_for(lambda: release.images() == list(tags), f"the images {tags}")

    release.apply(f"admissionPolicy={str(guard == 'policy').lower()}")
    if guard == "policy":
        release.wait_for_policy()
    release.report_ready(1, 2)
    assert "a voter is not ready" in change("2")
    assert change("1") == ""

    # Voter 0 needs the new image to start.
    assert change("2", "OnDelete") == ""
    assert "a voter is not ready" in change("2")
    assert release.images() == ["1", "1", "1"]
    release.plane.call("DELETE", f"{release.api}/pods/peercron-0")
    wait_for_images("2", "1", "1")
    release.report_ready(0, 1, 2)
    assert change("2") == ""
    wait_for_images("2", "1", "2")
    release.report(2, is_ready=True)
    wait_for_images("2", "2", "2")
    release.report_ready(0, 1, 2)

    # A bad image stops the update at its first pod, and can be taken back.
    assert change("bad") == ""
    wait_for_images("2", "2", "bad")
    release.report_ready(0, 1)
    assert change("3") == ""
    wait_for_images("2", "2", "3")
    release.report_ready()
    assert change("4") == ""


def test_a_rollback_neither_stops_a_second_voter_nor_lowers_their_number(release):
    release.apply("image.tag=0")
    release.apply("replicas=5", "image.tag=0")
    release.apply("replicas=5", "updateStrategy=OnDelete")
    release.wait_for_policy()
    release.report_ready(1, 2, 3, 4, voters=5)
    before = {pod["metadata"]["uid"] for pod in release.pods().values()}
    assert "replicas cannot be lowered" in release.helm("rollback", "peercron", "1").stderr
    assert "a voter is not ready" in release.helm("rollback", "peercron", "2").stderr
    assert {pod["metadata"]["uid"] for pod in release.pods().values()} == before
    assert release.helm("rollback", "peercron", "3").returncode == 0
    release.plane.call("PATCH", f"{release.statefulset}/scale", {"spec": {"replicas": 4}})
    release.apply("replicas=4", "updateStrategy=OnDelete")


@pytest.mark.parametrize("program", ["helm", "helm3"])
def test_the_commands_of_the_manual_grow_shrink_and_grow_again(release, program):
    require(program, "kubectl")
    section = (ROOT / "docs/kubernetes.md").read_text().partition("## Change the number of nodes")[2]
    grow, shrink = re.findall(r"(?s)```sh\n(.*?)```", section)[:2]

    def run(line):
        words = [{"helm": program, "deploy/helm/peercron": CHART}.get(word, word) for word in line.split()]
        result = run_client(release.plane.folder, *words, "--namespace", release.namespace)
        assert result.returncode == 0, result.stderr
        return result.stdout

    run(f"helm install peercron deploy/helm/peercron {' '.join(IMAGE)}")
    release.wait_for_policy()
    release.report_ready(0, 1, 2)
    founders = {pod["metadata"]["uid"] for pod in release.pods().values()}
    for commands, replicas in ((grow, 5), (shrink, 4), (grow, 5)):
        if len(release.pods()) == 4 and run("helm version --short").startswith("v4"):
            with pytest.raises(AssertionError, match='conflict with "kubectl"'):  # which the commands then resolve
                run(grow.splitlines()[-1])
        for line in commands.splitlines():
            if not line.startswith("kubectl exec"):  # no node runs in these pods
                run(line)
        wait_for(lambda replicas=replicas: len(release.pods()) == replicas, f"{replicas} pods")
        assert json.loads(run("helm get values peercron -o json"))["replicas"] == replicas
    assert founders < {pod["metadata"]["uid"] for pod in release.pods().values()}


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
@pytest.mark.parametrize("variant", ["plain", "tls", "auto with only IPv6 and another uid"])
def test_the_pods_form_a_cluster_and_a_rolling_update_loses_and_doubles_no_slot(release, cluster, tmp_path, variant):
    values, pods = ["tls.auto=false"], cluster.kubelet
    if variant.startswith("auto"):
        pods.use_only_ipv6()
        ids = {"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": 1000680000}  # as OpenShift assigns them
        values = [f"podSecurityContext.{key}={number}" for key, number in ids.items()]
    if variant == "tls":
        release.create_certificate(tmp_path)
        release.create_secret("own", {"secret": secrets.token_hex(32)})
        values = ["tls.existingSecret=certificate", "existingSecret=own"]
    release.apply(*values)
    cluster.wait_for_rollout(3)
    without_token = pods.exec("peercron-1", "env", "-u", "PEERCRON_TOKEN_FILE", "python", "-m", "peercron", "status")
    # Without the pin in the token, the command cannot even verify a node with --tls auto.
    assert without_token.returncode == (4 if variant.startswith("auto") else 1)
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
@pytest.mark.parametrize("value", ["tls.existingSecret=certificate", "tls.auto=true"])
def test_tls_is_turned_on_by_an_upgrade_and_deleting_all_pods(release, cluster, tmp_path, value):
    pods = cluster.kubelet
    release.apply("tls.auto=false")
    cluster.wait_for_rollout(3)
    cluster.run("job", "add", "kept", "--every", "1h", "--shell", "true")
    release.create_certificate(tmp_path)
    release.apply(value)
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

    def unreachable():
        findings = json.loads(cluster.run("-o", "json", "doctor", check=False))["findings"]
        return str([finding for finding in findings if finding["check"] == "member_unreachable"])

    for last in (4, 3):
        plane.call("PATCH", f"{release.statefulset}/scale", {"spec": {"replicas": last}})
        cluster.until(lambda last=last: len(pods.pods) == last, "the pod to stop")
        cluster.until(lambda last=last: f"peercron-{last}" in unreachable(), "the finding on the stopped voter")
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
@pytest.mark.parametrize(
    "values", [["insecure=true"], ["tls.existingSecret=certificate"], []], ids=["insecure", "tls", "auto"]
)
def test_workers_join_and_a_rolling_update_loses_no_slot_and_leaves_no_row(release, cluster, tmp_path, values):
    pods = cluster.kubelet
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
