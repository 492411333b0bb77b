"""The chart installs and upgrades on a real control plane, and its pods form a cluster that survives updates.

The tests with the fixture `cluster` run the image on a real kubelet. The others have only the control plane, so that
they can choose the hosts, and which pods are ready. No test has several real hosts, a storage driver, a registry
or limits of resources. For OpenShift, Istio and Argo CD, the tests check only `helm template` and a uid without a name.
"""

from __future__ import annotations

import json
import re
import secrets
import shutil
import time
from contextlib import closing
from datetime import datetime
from itertools import pairwise

import pytest
import yaml

from peercron.core.limits import MEMBERS_MAX
from peercron.system.config.fields import FIELDS
from tests.deploy import control_plane, kubelet
from tests.deploy.control_plane import CHART, IMAGE, ControlPlane, ThisMachine, helm
from tests.deploy.service_variables import service_variables
from tests.deploy.systemd_host import require_hosts
from tests.e2e.processes import WaitTimedOut, wait_for
from tests.style.docs_pages import code_blocks
from tests.style.project_tools import ROOT
from tests.system.net.tls.certificate_authority import Authority

pytestmark = [pytest.mark.root, pytest.mark.timeout(1800)]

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
        return self.plane.run("helm", "--namespace", self.namespace, *arguments)

    def kubectl(self, *arguments):
        return self.plane.run("kubectl", "--namespace", self.namespace, *arguments)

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
    """A release whose pods run on a real kubelet. The file `changes` gets each change of these pods."""

    def __init__(self, kubernetes, changes):
        self.kubernetes, self.release, self._changes = kubernetes, Release(kubernetes.plane), changes
        self._values = ["image.pullPolicy=Never"]

    def apply(self, *values):
        self.release.apply(*self._values, *values)

    def until(self, condition, what):
        try:
            wait_for(lambda: condition() or time.sleep(0.5), what, 400)  # noqa: TID251 - each look costs processor time
        except WaitTimedOut as error:
            error.add_note(self.release.kubectl("get", "pods,pvc,events").stdout)
            error.add_note("\n".join(f"{name}:\n{self.log(name)[-3000:]}" for name in self.release.pods()))
            raise

    def wait_for_rollout(self, replicas):
        def is_done():
            found = self.release.plane.call("GET", self.release.statefulset)
            status, pods = found["status"], self.release.pods()
            return (
                status.get("observedGeneration") == found["metadata"]["generation"]
                and status.get("updatedReplicas") == status.get("readyReplicas") == len(pods) == replicas
                and self.ready() == sorted(pods)
            )

        def has_voters():
            status = json.loads(self.run("-o", "json", "status", check=False) or "{}")
            names = sorted(member["name"] for member in status.get("members", ()))
            return status.get("healthy") and status["voters"] == replicas and names == sorted(self.release.pods())

        self.until(is_done, "the rollout")
        self.until(has_voters, f"{replicas} voters")

    def ready(self):
        """Return the names of the pods that pass their probes, and are not stopping."""
        return sorted(
            name
            for name, pod in self.release.pods().items()
            if "deletionTimestamp" not in pod["metadata"] and container_status(pod).get("ready")
        )

    def exec(self, name, *command):
        return self.release.kubectl("exec", name, "--", *command)

    def shell(self, name, script):
        result = self.exec(name, "sh", "-c", script)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def run(self, *arguments, check=True):
        result = self.exec("peercron-0", "peercron", *arguments)
        assert not (check and result.returncode), result.stderr
        return result.stdout

    def enter(self, commands):
        """Run commands of the manual in a shell, and return their output."""
        clients = f'for each in helm kubectl; do alias $each="$each --namespace {self.release.namespace}"; done'
        script = f"shopt -s expand_aliases; {clients}; cd '{ROOT}'\n{commands}"
        result = self.release.plane.run("bash", "-eo", "pipefail", "-c", script)
        assert result.returncode == 0, commands + result.stdout + result.stderr
        return result.stdout

    def variables(self, name):
        return dict(line.split("=", 1) for line in self.shell(name, "env").splitlines())

    def log(self, name):
        return self.release.kubectl("logs", name).stdout

    def warnings_of_settings(self):
        logs = [self.log(name) for name in self.release.pods()]
        assert all(logs)
        return [line for log in logs for line in log.splitlines() if '"settings"' in line]

    def stopped(self):
        """Return the exit status of the container of each pod that is gone."""
        gone = (container_status(pod) for kind, pod in self._history() if kind == "DELETED")
        return [status.get("state", {}).get("terminated", {}).get("exitCode") for status in gone]

    def restarted(self):
        """Return the names of the pods whose container has ever been started again."""
        return sorted(
            {pod["metadata"]["name"] for _, pod in self._history() if container_status(pod).get("restartCount")}
        )

    def _history(self):
        changes = map(json.loads, self._changes.read_text().split("\n")[:-1])
        return [(change["type"], change["object"]) for change in changes]

    def share_record(self, prefix=""):
        """Mount a shared volume in the pods whose values have this prefix, and return its file /shared/slots."""
        record = self.kubernetes.add_volume("ReadWriteMany") / "slots"
        record.touch()
        spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = {"metadata": {"name": "shared"}, "spec": spec}
        self.release.plane.call("POST", f"{self.release.api}/persistentvolumeclaims", claim)
        volume, mount = f"{prefix}extraVolumes[0]", f"{prefix}extraVolumeMounts[0]"
        self._values.append(f"{volume}.name=shared,{volume}.persistentVolumeClaim.claimName=shared")
        self._values.append(f"{mount}.name=shared,{mount}.mountPath=/shared")
        return record

    def wait_for_more_slots(self, record):
        count = len(record.read_text().split())
        self.until(lambda: len(record.read_text().split()) >= count + 3, "three more slots")

    def close(self):
        self.release.plane.call("DELETE", self.release.api)
        self.release.plane.call("DELETE", f"{self.release.api}/pods?gracePeriodSeconds=1")
        self.until(lambda: not self.release.pods(), "the end of the pods")


def container_status(pod):
    return pod["status"].get("containerStatuses", [{}])[0]


def manual(word):
    """Return the first block of commands in the manual that has this word."""
    pages = ("docs/kubernetes.md", "docs/reference/kubernetes-rules.md")
    return next(block.text for page in pages for block in code_blocks(page, "sh") if word in block.text)


@pytest.fixture(scope="module")
def plane(tmp_path_factory):
    require(*control_plane.PROGRAMS)
    with closing(ThisMachine(tmp_path_factory.mktemp("kubernetes"))) as machine:
        started = ControlPlane(machine)
        started.start()
        yield started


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


@pytest.fixture(scope="module")
def images(systems_folder):
    require_hosts(*kubelet.PROGRAMS)
    archive = kubelet.build_images(systems_folder)
    yield archive
    archive.unlink()


@pytest.fixture(scope="module")
def kubernetes(request, images, systems_folder, tmp_path_factory):
    addresses = getattr(request, "param", None) or kubelet.IPV4
    with kubelet.kubernetes(systems_folder, tmp_path_factory.mktemp("kubelet"), images, addresses) as started:
        yield started


@pytest.fixture
def cluster(kubernetes, tmp_path):
    for _ in range(6):
        kubernetes.add_volume("ReadWriteOnce")
    changes = tmp_path / "pods.jsonl"
    with closing(Cluster(kubernetes, changes)) as new, kubernetes.plane.watch(f"{new.release.api}/pods", changes):
        yield new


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
        ("a", "tls.auto=false,workers.web.existingSecret=t", "workers need TLS"),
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
    ("values", "mode", "scheme"),
    [
        ("replicas=3", "auto", "https"),
        ("tls.existingSecret=a", "off", "https"),
        ("tls.auto=false", "off", "http"),
        ("insecure=true", "off", "http"),
    ],
)
def test_helm_template_has_tls_by_default_and_each_port_declares_its_protocol(tmp_path, values, mode, scheme):
    objects = rendered(tmp_path, "--set", values)
    ports = [port for each in objects if each["kind"] == "Service" for port in each["spec"]["ports"]]
    assert {(port["name"], port["appProtocol"]) for port in ports} == {("peers", "tcp"), (scheme, scheme)}
    (container,) = pod_specs(objects)[0]["containers"]
    assert {"name": "PEERCRON_TLS", "value": mode} in container["env"]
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
    assert release.variables()["PEERCRON_TLS"] == "off"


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
    assert release.variables()["PEERCRON_TLS"] == "off"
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
        result = release.plane.run(*words, "--namespace", release.namespace)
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


TICK = (
    "tick",
    "--every",
    "1s",
    "--misfire",
    "all",
    "--overlap",
    "allow",
    "--shell",
    'echo "$PEERCRON_SLOT" >> /shared/slots',
)


def assert_each_slot_ran_once(record):
    slots = sorted(map(datetime.fromisoformat, record.read_text().split()))
    # The run of the newest slot may have overtaken the one before it.
    assert {(later - earlier).total_seconds() for earlier, later in pairwise(slots[:-1])} == {1}
    assert len(set(slots)) == len(slots)


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("variant", "kubernetes"),
    [
        pytest.param("auto", kubelet.IPV6, id="auto with only IPv6 and another uid"),
        pytest.param("plain", None, id="plain"),
        pytest.param("tls", None, id="tls"),
    ],
    indirect=["kubernetes"],
    scope="module",
)
def test_the_pods_form_a_cluster_and_a_rolling_update_loses_and_doubles_no_slot(cluster, tmp_path, variant):
    def addresses():
        return {each["ip"] for pod in release.pods().values() for each in pod["status"]["podIPs"]}

    values, release = ["tls.auto=false"], cluster.release
    if variant == "auto":
        ids = {"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": 1000680000}  # as OpenShift assigns them
        values = [f"podSecurityContext.{key}={number}" for key, number in ids.items()]
    if variant == "tls":
        release.create_certificate(tmp_path)
        release.create_secret("own", {"secret": secrets.token_hex(32)})
        values = ["tls.existingSecret=certificate", "existingSecret=own"]
    record = cluster.share_record()
    cluster.apply(*values)
    cluster.wait_for_rollout(3)
    without_token = cluster.exec("peercron-1", "env", "-u", "PEERCRON_TOKEN_FILE", "peercron", "status")
    # Without the pin in the token, the command cannot even verify a node with --tls auto.
    assert without_token.returncode == (4 if variant == "auto" else 1)
    assert "token" in without_token.stderr

    cluster.run("job", "add", *TICK)
    cluster.wait_for_more_slots(record)
    before = addresses()
    assert {":" in address for address in before} == {variant == "auto"}
    assert cluster.warnings_of_settings() == []
    cluster.apply(*values, "image.tag=2", "extraEnv[0].name=PEERCRON_DC,extraEnv[0].value=new")
    cluster.wait_for_rollout(3)
    cluster.wait_for_more_slots(record)

    assert (cluster.stopped(), cluster.restarted()) == ([0, 0, 0], [])
    assert [cluster.variables(name)["PEERCRON_DC"] for name in release.pods()] == ["new"] * 3
    assert not addresses() & before
    assert_each_slot_ran_once(record)
    assert cluster.warnings_of_settings() == []


@pytest.mark.exhaustive
def test_a_rolling_update_keeps_the_majority_while_dns_has_the_old_addresses(cluster):
    cluster.apply()
    cluster.wait_for_rollout(3)
    with cluster.kubernetes.dns_ttl(30):  # as kubeadm sets it
        cluster.apply("image.tag=2")
        cluster.wait_for_rollout(3)
    lines = [line for name in cluster.release.pods() for line in cluster.log(name).splitlines()]
    assert len([line for line in lines if '"node_started"' in line]) == 3
    assert [line for line in lines if '"no_leader"' in line and "reaches 1 of 3" in line] == []


@pytest.mark.exhaustive
def test_a_pod_is_confined_and_serves_the_service_and_only_a_hung_node_is_restarted(cluster):
    release = cluster.release
    cluster.apply()
    cluster.wait_for_rollout(3)
    look = [line for line in manual("helm install").splitlines() if re.match("kubectl (rollout|exec)", line)]
    assert "3/3 voters" in cluster.enter("\n".join(look))
    assert cluster.variables("peercron-0").items() >= service_variables(release.get("services/peercron")).items()
    assert "3/3 voters" in cluster.shell("peercron-1", "PEERCRON_ADDR=https://peercron:8400 peercron status")

    script = "id -u; grep CapBnd /proc/self/status; touch /tmp/a /data/a && echo written; touch /var/tmp/a 2>&1; true"
    cluster.run("job", "add", "look", "--shell", script)
    output = cluster.run("job", "run", "look", "--follow")
    assert re.search(r"(?s)10001\n.*CapBnd:\s+0+\n.*written\n.*Read-only file system", output), output
    orphan = cluster.shell("peercron-0", "sleep 0.1 > /dev/null 2>&1 & echo $!").strip()
    cluster.until(lambda: cluster.exec("peercron-0", "test", "-e", f"/proc/{orphan}").returncode, "the zombie to go")

    # The third node has no majority for as long as the probes need to end the others.
    for name in ("peercron-1", "peercron-2"):
        cluster.shell(name, "kill -STOP -1")
    cluster.until(lambda: not cluster.ready(), "all pods to be not ready")
    cluster.until(lambda: len(cluster.restarted()) >= 2, "the restart of the hung nodes")
    cluster.wait_for_rollout(3)
    assert (cluster.stopped(), cluster.restarted()) == ([], ["peercron-1", "peercron-2"])


@pytest.mark.exhaustive
def test_a_missing_image_stops_an_update_at_its_first_pod_and_a_rollback_ends_it(cluster):
    def is_stuck():
        waiting = container_status(release.pods().get("peercron-2", {"status": {}})).get("state", {}).get("waiting", {})
        return waiting.get("reason") == "ErrImageNeverPull" and release.status()["readyReplicas"] == 2

    release = cluster.release
    cluster.apply()
    cluster.wait_for_rollout(3)
    others = [release.pods()[name]["metadata"]["uid"] for name in ("peercron-0", "peercron-1")]
    cluster.apply("image.tag=missing")
    cluster.until(is_stuck, "the update to stop")
    cluster.run("job", "add", "kept", "--every", "1h", "--shell", "true")
    cluster.enter("helm rollback peercron 1")
    cluster.wait_for_rollout(3)
    assert [release.pods()[name]["metadata"]["uid"] for name in ("peercron-0", "peercron-1")] == others

    cluster.enter("helm uninstall peercron")
    cluster.until(lambda: not release.pods(), "the end of the pods")
    cluster.apply()
    cluster.wait_for_rollout(3)
    assert "kept" in cluster.run("-o", "name", "job", "list")


@pytest.mark.exhaustive
@pytest.mark.parametrize("value", ["tls.existingSecret=certificate", "tls.auto=true"])
def test_tls_is_turned_on_by_an_upgrade_and_deleting_all_pods(cluster, tmp_path, value):
    release = cluster.release
    cluster.apply("tls.auto=false")
    cluster.wait_for_rollout(3)
    cluster.run("job", "add", "kept", "--every", "1h", "--shell", "true")
    release.create_certificate(tmp_path)
    cluster.apply(value)
    cluster.until(lambda: cluster.stopped() and len(release.pods()) == 3, "the first new pod")
    _, *commands, pin = manual("kubectl delete pods").splitlines()
    cluster.enter("\n".join([*commands, pin] if value == "tls.auto=true" else commands))
    cluster.until(lambda: len(cluster.stopped()) >= 4, "all pods to stop")
    cluster.wait_for_rollout(3)
    assert all(cluster.variables(name)["PEERCRON_ADDR"].startswith("https:") for name in release.pods())
    assert "kept" in cluster.run("-o", "name", "job", "list")


@pytest.mark.exhaustive
def test_a_cluster_without_tls_stays_up_under_helm_template_until_it_gets_its_value(cluster):
    def sync(*values):
        given = ",".join(["existingSecret=own", "image.pullPolicy=Never", *values])
        cluster.enter(f"helm template peercron '{CHART}' {' '.join(IMAGE)} --set {given} | kubectl apply --filename -")

    cluster.release.create_secret("own", {"secret": secrets.token_hex(32)})
    sync("tls.auto=false")
    cluster.wait_for_rollout(3)
    sync()
    cluster.until(lambda: cluster.stopped() and "https://" in cluster.log("peercron-2"), "the first pod with TLS")
    cluster.run("job", "add", "kept", "--every", "1h", "--shell", "true")
    assert cluster.ready() == ["peercron-0", "peercron-1"]
    sync("tls.auto=false")
    cluster.wait_for_rollout(3)
    assert "kept" in cluster.shell("peercron-2", "peercron job list")


@pytest.mark.exhaustive
def test_the_cluster_grows_shrinks_and_replaces_a_lost_volume(cluster):
    release, plane = cluster.release, cluster.release.plane
    cluster.apply()
    cluster.wait_for_rollout(3)
    cluster.run("job", "add", "kept", "--every", "1h", "--shell", "true")
    cluster.enter(manual("--replicas=5"))
    cluster.wait_for_rollout(5)
    assert cluster.stopped() == []

    def unreachable():
        findings = json.loads(cluster.run("-o", "json", "doctor", check=False))["findings"]
        return str([finding for finding in findings if finding["check"] == "member_unreachable"])

    # The first node goes as the manual says, and the second only after the cluster has missed it.
    cluster.enter(manual("--replicas=4"))
    cluster.wait_for_rollout(4)
    scale, wait, *removal = manual("--replicas=4").replace("4", "3").splitlines()
    cluster.enter(f"{scale}\n{wait}")
    cluster.until(lambda: "peercron-3" in unreachable(), "the finding on the stopped voter")
    cluster.enter("\n".join(removal))
    cluster.wait_for_rollout(3)

    def evict(name):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return plane.request("POST", f"{release.api}/pods/{name}/eviction", eviction)[0]

    claim = "persistentvolumeclaims/data-peercron-0"
    lost = release.get(claim)["spec"]["volumeName"]
    cluster.enter(f"kubectl delete {claim} --wait=false")
    cluster.until(lambda: evict("peercron-0") == 201, "the disruption budget to allow one eviction")
    assert evict("peercron-1") == 429
    cluster.until(lambda: len(cluster.stopped()) == 3, "the evicted pod to stop")
    cluster.until(lambda: "peercron-0" in cluster.ready(), "the new pod")
    cluster.wait_for_rollout(3)
    assert release.get(claim)["spec"]["volumeName"] != lost
    assert "kept" in cluster.run("-o", "name", "job", "list")


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    "values", [["insecure=true"], ["tls.existingSecret=certificate"], []], ids=["insecure", "tls", "auto"]
)
def test_workers_join_and_a_rolling_update_loses_no_slot_and_leaves_no_row(cluster, tmp_path, values):
    release = cluster.release
    release.create_certificate(tmp_path)
    cluster.apply(*values)
    cluster.wait_for_rollout(3)
    create_token = manual("token create").partition("helm upgrade")[0].replace("batch-token", "batch")
    for group in ("batch", "hosts"):
        cluster.enter(create_token.replace("batch", group))

    def workers():
        return {name: pod for name, pod in release.pods().items() if "-worker-" in name}

    def wait_for_workers(image):
        def are_online():
            pods = workers()
            if [pod["spec"]["containers"][0]["image"] for pod in pods.values()] != [image] * 3:
                return False
            rows = json.loads(cluster.run("-o", "json", "worker", "list"))
            names = [kubelet.NODE if "-hosts-" in name else name for name in pods]
            is_listed = sorted((row["name"], row["state"]) for row in rows) == sorted(
                (name, "online") for name in names
            )
            return is_listed and set(pods) <= set(cluster.ready())

        cluster.until(are_online, "three workers, and no others")

    record = cluster.share_record("workers.batch.")
    cluster.apply(*values, WORKERS)
    wait_for_workers("peercron:1")
    keys = "find /etc/peercron/* /data /tmp -maxdepth 1 -name '*.key'"
    assert [cluster.shell(name, keys) for name in workers()] == [""] * 3
    cluster.run("job", "add", *TICK, "--workers", "batch")
    cluster.until(record.read_text, "the first slot")
    assert cluster.warnings_of_settings() == []

    cluster.apply(*values, WORKERS, "workers.batch.image.tag=2,workers.hosts.image.tag=2")
    wait_for_workers("peercron:2")
    cluster.wait_for_more_slots(record)
    assert (cluster.stopped(), cluster.restarted()) == ([0, 0, 0], [])
    assert_each_slot_ran_once(record)
    assert json.loads(cluster.run("-o", "json", "status"))["healthy"]
    assert cluster.warnings_of_settings() == []
