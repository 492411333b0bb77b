"""For a token of one namespace, a name without a namespace means that namespace. Other callers keep `default`."""

import pytest

from tests.proxy_secret import FROM_PROXY
from tests.teams.cluster import ADMIN_TOKEN, Cluster
from tests.teams.requests import request

IMPLIED = {"Peercron-Implied-Namespace": "1"}
JOB = {"name": "nightly", "shell": "true", "workers": ["hosts"]}
SHORT = JOB | {"lock": "db", "when": 'state("stock") < 3 or exists("shop/stop")'}


class Caller:
    def __init__(self, cluster, token):
        self.cluster, self.headers = cluster, {"Authorization": f"Bearer {token}"}

    def __call__(self, route, body=None, /, *, headers=(), **parameters):
        return self.cluster.run(
            self.cluster.http("n1", request(route, body, **parameters), self.headers | dict(headers))
        )

    def ok(self, *args, **more):
        answer = self(*args, **more)
        assert answer.status < 400, answer.text
        return answer.json

    def with_scopes(self, *scopes):
        body = {"name": f"t{len(self.cluster.state.tokens)}", "scopes": scopes}
        return Caller(self.cluster, self.ok("createToken", body)["token"])


@pytest.fixture
def admin(tmp_path):
    cluster = Cluster(tmp_path / "cluster")
    admin = Caller(cluster, ADMIN_TOKEN)
    admin.ok("putNamespace", {"workers": ["hosts"]}, namespace="shop")
    yield admin
    cluster.close()


@pytest.fixture
def shop(admin):
    return admin.with_scopes("jobs@shop", "data@shop")


def test_the_routes_of_jobs_take_the_name_alone(admin, shop):
    admin.ok("createJob", JOB)
    assert shop.ok("createJob", JOB | {"webhook": True})["key"] == "shop/nightly"
    assert shop.ok("getJob", name="nightly")["key"] == "shop/nightly"
    assert shop.ok("runJob", {}, name="nightly")["job"] == "shop/nightly"
    assert shop.ok("patchJob", {"overlap": "allow"}, name="nightly")["key"] == "shop/nightly"
    assert shop.ok("callHook", {}, name="nightly")["job"] == "shop/nightly"
    assert [run["job"] for run in shop.ok("listRuns", job="nightly")["runs"]] == ["shop/nightly"] * 2
    shop.ok("putJob", JOB | {"name": "old"}, name="old")
    assert shop.ok("moveJob", {"name": "new"}, name="old")["key"] == "shop/new"
    shop.ok("deleteJob", name="new")
    assert sorted(admin.cluster.state.job_uids) == ["default/nightly", "shop/nightly"]


def test_events_take_the_name_alone(shop):
    shop.ok("createJob", JOB)
    assert "shop/nightly" in shop("followEvents", name="nightly", follow=0, since="1h").text


def test_a_silence_takes_the_name_alone(shop):
    assert shop.ok("silenceAlerts", {"pattern": "night*", "duration": "1h"})["pattern"] == "shop/night*"
    assert list(shop.cluster.state.silences) == ["shop/night*"]


def test_a_short_name_does_not_spare_a_webhook_its_signature(shop):
    shop.ok("putSecret", {"value": "0123456789"}, namespace="shop", name="hook")
    shop.ok("createJob", JOB | {"webhook": True, "webhook_secret": {"secret": "hook"}})
    assert shop("callHook", {}, name="nightly").status == shop("callHook", {}, name="shop/nightly").status >= 400
    assert not shop.cluster.state.runs


def test_a_path_means_the_own_namespace_only_if_the_user_has_left_it_out(shop):
    assert shop("putKey", 1, namespace="default", key="stock").status == 403
    assert shop("putKey", 1, namespace="billing", key="stock", headers=IMPLIED).status == 403
    shop.ok("putKey", 1, namespace="default", key="stock", headers=IMPLIED)
    assert {name: list(keys) for name, keys in shop.cluster.state.keys.items()} == {"shop": ["stock"]}


@pytest.mark.parametrize(
    ("scopes", "status"),
    [
        (["run@shop", "read"], 200),
        (["jobs@shop", "read@default"], 200),
        (["read@default"], 200),
        (["jobs@shop", "jobs@billing"], 403),
    ],
)
def test_other_callers_still_mean_default(admin, shop, scopes, status):
    admin.ok("createJob", JOB)
    admin.ok("putKey", 1, namespace="default", key="stock")
    shop.ok("createJob", JOB | {"namespace": "shop"})
    caller = admin.with_scopes(*scopes)
    job = caller("getJob", name="nightly")
    assert (job.status, job.json.get("key", "default/nightly")) == (status, "default/nightly")
    assert caller("getKey", namespace="default", key="stock", headers=IMPLIED).status == status
    assert caller("runJob", {}, name="nightly").status == 403


@pytest.mark.parametrize(
    "keys",
    [{"namespace": "default"}, {"lock": "default/db"}, {"when": 'exists("default/a")'}, {"after": ["default/a"]}],
)
def test_a_definition_that_names_default_stays_refused(shop, keys):
    assert shop("createJob", JOB | keys).status == shop("applyJobs", {"jobs": [JOB | keys]}).status == 403


def test_a_file_without_namespace_defines_the_jobs_of_the_team(admin, shop):
    file = {
        "owner": "git",
        "jobs": [SHORT, JOB | {"name": "next", "after": ["nightly"]}, JOB | {"name": "q", "queue": "q"}],
    }
    planned = admin.with_scopes("read@shop").ok("planJobs", file)["changes"]
    assert [each["job"] for each in planned] == ["shop/nightly", "shop/next", "shop/q"]
    assert [shop.ok("applyJobs", file, prune=1)["changed"] for _ in range(2)] == [3, 0]
    job = shop.ok("getJob", name="nightly")
    assert (job["lock"], job["when"]) == ("shop/db", 'state("shop/stock") < 3 or exists("shop/stop")')


def test_a_job_that_an_administrator_has_applied_keeps_its_lock_and_condition(admin, shop):
    job = SHORT | {"namespace": "shop"}
    admin.ok("applyJobs", {"jobs": [job]})
    assert shop.ok("applyJobs", {"jobs": [job]})["changed"] == 0
    saved = shop.ok("putJob", job, name="nightly")
    assert (saved["lock"], saved["when"]) == ("default/db", SHORT["when"])


def test_a_read_that_waits_for_default_does_not_go_on_with_the_rights_of_a_team(admin):
    cluster, person = admin.cluster, {"User": "ann", "Groups": "devs"} | FROM_PROXY
    admin.ok("putKey", "old", namespace="default", key="stock")
    for name in ("default", "shop"):
        admin.ok("putNamespace", {"allow": {"devs": ["read"]}}, namespace=name)
    cluster.listen("keys", "n1", request("listKeys", namespace="default", watch=1), person | IMPLIED)
    admin.ok("putNamespace", {"allow": {}}, namespace="default")
    admin.ok("putKey", "hidden", namespace="default", key="stock")
    assert "hidden" not in cluster.hang_up("keys").text
