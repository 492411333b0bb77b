"""Stored secrets over HTTP, and what a member does with them."""

import hashlib
from dataclasses import replace

import pytest

from peercron.background.secret_reencryption import BATCH, reencrypt_secrets
from peercron.core.queries.secrets import ciphertext_of
from peercron.core.reconciler.assignments import attempt_rows
from peercron.core.reconciler.spec_builder import build_spec
from peercron.formats.api.credentials import run_credential
from peercron.formats.wire.secret_keys import decrypt
from peercron.node.assignments.secrets import with_secret_values
from peercron.system.host.references import Unresolved

OLD, NEW = b"o" * 32, b"n" * 32
DSN = {"secret": "dsn"}


def use_secrets(node, first, second=None):
    node.settings = replace(node.settings, secret=first, second_secret=second)


@pytest.fixture
def site(site):
    use_secrets(site.node, OLD)
    return site


async def store(site, key="shop/dsn", value="hunter2", **more):
    return await site.ask("PUT", f"/v1/secrets/{key}", {"value": value}, **more)


async def checks(site):
    return {each["check"]: each["what"] for each in (await site.get("/v1/doctor")).json["findings"]}


async def tokens(site, *bodies):
    """Return the headers of an administrator, and those of these further tokens."""
    found = []
    for n, body in enumerate(({"scopes": ["admin"]}, *bodies)):
        token = f"pcr_{n:040}"
        found.append({"Authorization": f"Bearer {token}"})
        named = {"name": f"t{n}", "digest": hashlib.sha256(token.encode()).hexdigest()}
        made = await site.ask("POST", "/v1/tokens", named | body, headers=found[0])
        assert made.status == 201, made.text
    return found


def secrets_of_run(site, run_id):
    state = site.node.state
    spec = build_spec(state, attempt_rows(state, run_id), node="n1", url="", credential="", held=False)
    return with_secret_values(state, spec, site.node.settings.secrets).secrets


@pytest.mark.parametrize(
    "value", ["", "\n", "hunter2\0", "hunter2\ud800", ["hunter2"], "hunter2" * 10_000], ids=range(6)
)
async def test_a_refusal_does_not_quote_the_value(site, value):
    answer = await store(site, value=value)
    assert (answer.status in (400, 422), "hunter2" in answer.text, site.node.state.secrets) == (True, False, {})


@pytest.mark.parametrize("secret", [None, OLD[1:]])
async def test_a_cluster_with_a_weak_secret_stores_nothing(site, secret):
    use_secrets(site.node, secret)
    assert "at least 32 bytes" in (await store(site)).json["detail"]


async def test_a_repeated_request_changes_nothing_even_at_a_node_with_the_other_key(site):
    once = {"headers": {"Idempotency-Key": "k"}}
    await store(site, **once)
    await store(site, value="later")
    use_secrets(site.node, NEW, OLD)
    assert (await store(site, **once)).json["created"]
    assert (await store(site, value="other", **once)).status == 422
    assert decrypt([OLD], ciphertext_of(site.node.state, "shop", "dsn"), namespace="shop", name="dsn") == "later"


async def test_without_the_key_the_digest_in_the_log_confirms_no_value(site):
    await store(site, headers={"Idempotency-Key": "k"})
    use_secrets(site.node, NEW)
    assert (await store(site, headers={"Idempotency-Key": "k"})).status == 422


async def test_only_scope_jobs_changes_secrets_and_a_team_sees_only_its_own(site):
    await store(site, "mail/dsn")
    await site.put_job()
    run = site.node.state.runs[(await site.run_job())["id"]]
    of_run = {
        "Authorization": f"Bearer {run_credential(OLD, site.node.settings.cluster, run.id, run.live_attempt.token)}"
    }
    scopes = (
        {"scopes": ["jobs@shop"]},
        {"scopes": ["run", "data"]},
        {"scopes": ["worker"], "group": "web", "namespace": "mail"},
    )
    _, team, operator, application = await tokens(site, *scopes)
    assert (await store(site, headers=team)).status == 200
    for headers in (team, operator, application, of_run):
        assert (await store(site, "mail/dsn", headers=headers)).status == 403
        assert (await site.ask("DELETE", "/v1/secrets/mail/dsn", headers=headers)).status == 403
    assert (await site.get("/v1/secrets", headers=application)).status == 403
    assert [row["namespace"] for row in (await site.get("/v1/secrets", headers=team)).json["secrets"]] == ["shop"]


async def test_a_team_is_not_told_of_the_unreadable_secrets_of_others(site):
    await store(site, "mail/dsn")
    admin, team = await tokens(site, {"scopes": ["read@shop"]})
    use_secrets(site.node, NEW)
    for path in ("/v1/problems", "/v1/report"):
        assert "mail/dsn" in (await site.get(path, headers=admin)).text
        assert "mail/dsn" not in (await site.get(path, headers=team)).text


async def test_the_token_of_an_application_cannot_give_its_jobs_a_stored_secret(site):
    _, application = await tokens(site, {"scopes": ["worker"], "group": "web", "namespace": "default"})
    body = {"module": "app", "jobs": [{"name": "dump", "class": "app:Dump", "env": {"DSN": DSN}}]}
    answer = await site.ask("POST", "/v1/workers:import", body, headers=application)
    assert (answer.status, "stored secret" in answer.text, len(site.node.state.jobs)) == (422, True, 0)


async def test_a_moved_job_gets_the_secret_of_its_new_namespace_also_in_retries_and_after_a_rollback(site):
    await store(site, "default/dsn", "of default")
    await store(site, "shop/dsn", "of shop")
    await site.put_job(env={"DSN": DSN}, overlap="allow")
    run_id = (await site.run_job())["id"]
    assert secrets_of_run(site, run_id).by_name == {"dsn": "of default"}
    await site.node.finish_attempt(run_id, exit_code=1)
    await site.ask("POST", "/v1/jobs/hello:move", {"namespace": "shop", "name": "hello"})
    retry = await site.ask("POST", f"/v1/runs/{run_id}:retry")
    assert secrets_of_run(site, retry.json["id"]).by_name == {"dsn": "of shop"}
    await site.put_job("shop%2Fhello", overlap="allow")
    back = await site.ask("POST", "/v1/jobs/shop%2Fhello:rollback", {"number": 1})
    assert back.status == 200, back.text
    assert secrets_of_run(site, (await site.run_job("shop%2Fhello"))["id"]).by_name == {"dsn": "of shop"}


async def test_an_attempt_gets_no_value_if_all_together_are_too_large(site):
    for name in "abcde":
        await store(site, f"default/{name}", "x" * 65_536)
    await site.put_job(env={name: {"secret": name} for name in "abcde"})
    secrets = secrets_of_run(site, (await site.run_job())["id"])
    assert (secrets.by_name, "together" in secrets.problem) == ({}, True)


async def test_a_webhook_is_signed_with_the_secret_of_its_namespace(site):
    async def status_with(value):
        return (await site.ask("POST", "/v1/hooks/shop%2Fdeploy", headers={"X-Gitlab-Token": value})).status

    await store(site, "default/dsn", "of default")
    await site.ask("PUT", "/v1/jobs/shop%2Fdeploy", {"shell": "true", "webhook": True, "webhook_secret": DSN})
    assert await status_with("of default") == 409
    await store(site, value="of shop\n")
    assert [await status_with(each) for each in ("of default", "dsn", "of shop")] == [403, 403, 202]


async def test_the_leader_encrypts_all_rows_anew_and_the_doctor_counts_the_rest(site):
    for n in range(BATCH + 1):
        await store(site, f"shop/s{n}")
    for first, site.node.name in ((NEW, "follower"), (NEW[1:], "n1")):
        use_secrets(site.node, first, OLD)
        await reencrypt_secrets(site.node)
    use_secrets(site.node, NEW, OLD)
    assert f"{BATCH + 1} stored secrets" in (await checks(site))["secrets_not_reencrypted"]
    await reencrypt_secrets(site.node)
    assert "secrets_not_reencrypted" not in await checks(site)
    assert decrypt([NEW], ciphertext_of(site.node.state, "shop", "s0"), namespace="shop", name="s0") == "hunter2"


async def plan_of(site, **table):
    return (await site.ask("POST", "/v1/plan", {"version": 1, "jobs": [{"name": "dump", "every": "1h"} | table]})).text


async def test_a_plan_notes_a_secret_that_the_namespace_of_the_job_lacks(site):
    await store(site)
    assert "peercron secret set default/dsn" in await plan_of(site, shell="true", env_file=DSN)
    assert "peercron secret set" not in await plan_of(site, shell="true", env_file=DSN, namespace="shop")


async def test_without_scrypt_no_secret_is_stored_and_the_error_says_why(site, lose_scrypt):
    lose_scrypt()
    answer = await store(site)
    assert (answer.json["code"], site.node.state.secrets) == ("unsupported", {})
    assert all(word in answer.text for word in ("scrypt", "FIPS", "files"))


async def test_without_scrypt_a_member_names_the_secrets_that_it_cannot_read(site, lose_scrypt):
    await store(site, "default/dsn")
    await site.put_job(env={"DSN": DSN})
    await site.run_job()
    use_secrets(site.node, NEW, OLD)
    lose_scrypt()
    assert [row["readable"] for row in (await site.get("/v1/secrets")).json["secrets"]] == [False]
    assert "scrypt" in (await checks(site))["secrets_unreadable"]
    await reencrypt_secrets(site.node)
    with pytest.raises(Unresolved, match=r"secret default/dsn cannot be read: .*scrypt"):
        decrypt([OLD], ciphertext_of(site.node.state, "default", "dsn"), namespace="default", name="dsn")
    saved = (await site.get("/v1/snapshot")).body
    await site.node.finish_attempt(next(iter(site.node.state.runs)))
    assert "scrypt" in " ".join((await site.ask("PUT", "/v1/snapshot?force=1", saved)).json["notes"])
