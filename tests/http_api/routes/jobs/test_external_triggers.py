"""Webhooks, events, conditions and health checks over HTTP."""

from __future__ import annotations

import hashlib
import hmac
import json
from io import BytesIO
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from peercron.core.commands.health_results import ReportHealth
from peercron.core.limits import PAYLOAD_BYTES_MAX, QUEUED_SLOTS_MAX
from peercron.core.model.health_checks import HealthReport
from tests.http_api.conftest import NOW_MS, Site

HOOK = {"every": None, "webhook": True}


async def put(site: Site, name: str, **table: Any) -> Any:
    answer = await site.ask("PUT", f"/v1/jobs/{name}", {"shell": "true", "overlap": "allow"} | table)
    assert answer.status in (200, 201), answer.text
    return answer.json


# Webhooks.


async def test_a_webhook_runs_its_job_with_the_body_as_params(site: Site) -> None:
    await put(site, "hooked", webhook=True)
    answer = await site.ask("POST", "/v1/hooks/hooked", {"day": "mon", "n": 3, "more": {"a": [1]}})
    assert answer.status == 202
    assert answer.json["params"] == {"day": "mon", "n": "3", "more": '{"a": [1]}'}
    assert (answer.json["cause"], answer.json["state"], answer.json["manual"]) == ("webhook", "running", False)
    assert (await site.ask("POST", "/v1/hooks/hooked")).status == 202  # the body is optional


async def test_a_job_without_a_webhook_cannot_be_called(site: Site) -> None:
    await put(site, "plain", every="1h")
    answer = await site.ask("POST", "/v1/hooks/plain", {})
    assert (answer.status, answer.json["code"]) == (409, "conflict")
    assert "webhook = true" in answer.json["detail"]
    assert (await site.ask("POST", "/v1/hooks/nobody", {})).status == 404


async def test_a_webhook_body_must_be_an_object(site: Site) -> None:
    await put(site, "hooked", webhook=True)
    assert (await site.ask("POST", "/v1/hooks/hooked", [1])).status == 422
    assert (await site.ask("POST", "/v1/hooks/hooked", {"no good": 1})).status == 422


async def test_a_webhook_with_a_secret_needs_a_signature(site: Site, tmp_path: Path) -> None:
    secret, body = tmp_path / "secret", b'{"day": "mon"}'
    secret.write_text("top\n")
    await put(site, "hooked", webhook=True, webhook_secret={"file": str(secret)})
    signature = hmac.new(b"top", body, hashlib.sha256).hexdigest()
    for wrong in ({}, {"X-Hub-Signature-256": "sha256=" + "0" * 64}, {"X-Hub-Signature-256": signature}):
        answer = await site.ask("POST", "/v1/hooks/hooked", body, headers=JSON | wrong)
        assert (answer.status, answer.json["code"]) == (403, "forbidden")
    right = JSON | {"X-Hub-Signature-256": f"sha256={signature}"}
    answer = await site.ask("POST", "/v1/hooks/hooked", body, headers=right)
    assert (answer.status, answer.json["params"]) == (202, {"day": "mon"})
    assert (await site.ask("POST", "/v1/hooks/hooked", body + b" ", headers=right)).status == 403
    secret.unlink()
    answer = await site.ask("POST", "/v1/hooks/hooked", body, headers=right)
    assert answer.status >= 400
    assert "cannot read webhook_secret on node n1" in answer.json["detail"]


SECRET = "top"


@pytest.fixture
async def hooked(site: Site, tmp_path: Path) -> Site:
    """A node with the job `hooked`, whose webhook has a secret."""
    (tmp_path / "secret").write_text(f"{SECRET}\n")
    await put(site, "hooked", webhook=True, webhook_secret={"file": str(tmp_path / "secret")})
    return site


def hmac_of(text: bytes) -> str:
    return hmac.new(SECRET.encode(), text, hashlib.sha256).hexdigest()


def payload_of(site: Site, run: Any) -> bytes:
    return b"".join(site.node.state.payloads[run["id"]].parts)


PUSH = json.dumps({"ref": "refs/heads/main", "commits": [{"message": "x" * 20_000}], "forced": False}).encode()
IN_FORM = urlencode({"payload": PUSH.decode()}).encode()
JSON, FORM = {"Content-Type": "application/json"}, {"Content-Type": "application/x-www-form-urlencoded"}
CHARGE = b'{"id": "evt_1", "type": "charge.failed", "livemode": true}'
SIGNED_S = NOW_MS // 1_000
#: Sender -> (body, headers, name of the event, id of the event) of a call.
SENDERS: dict[str, tuple[bytes, dict[str, str], str, str]] = {
    "GitHub": (
        PUSH,
        JSON | {"X-Hub-Signature-256": f"sha256={hmac_of(PUSH)}", "X-GitHub-Event": "push", "X-GitHub-Delivery": "72"},
        "push",
        "72",
    ),
    "GitHub with a form": (
        IN_FORM,
        FORM | {"X-Hub-Signature-256": f"sha256={hmac_of(IN_FORM)}", "X-GitHub-Event": "push"},
        "push",
        "",
    ),
    "Gitea with a form": (IN_FORM, FORM | {"X-Gitea-Signature": hmac_of(PUSH), "X-Gitea-Event": "push"}, "push", ""),
    "GitLab": (
        PUSH,
        JSON | {"X-Gitlab-Token": SECRET, "X-Gitlab-Event": "Push Hook", "Idempotency-Key": "f5"},
        "Push Hook",
        "f5",
    ),
    "Stripe": (
        CHARGE,
        JSON | {"Stripe-Signature": f"t={SIGNED_S},v1={'0' * 64},v1={hmac_of(f'{SIGNED_S}.'.encode() + CHARGE)}"},
        "charge.failed",
        "evt_1",
    ),
}


@pytest.mark.parametrize("sender", SENDERS)
async def test_calls_of_known_services_run_the_job_with_the_unchanged_payload(hooked: Site, sender: str) -> None:
    body, headers, event, event_id = SENDERS[sender]
    answer = await hooked.ask("POST", "/v1/hooks/hooked", body, headers=headers)
    assert answer.status == 202, answer.text
    run, sent = answer.json, CHARGE if sender == "Stripe" else PUSH
    assert payload_of(hooked, run) == sent
    assert (run["payload"]["event"], run["payload"]["event_id"]) == (event, event_id)
    if sent == PUSH:
        assert run["params"] == {"ref": "refs/heads/main", "forced": "false"}
        assert run["payload"]["left_out"] == ["commits"]
    other = {name: value for name, value in headers.items() if name != "Idempotency-Key"}
    answer = await hooked.ask("POST", "/v1/hooks/hooked", body.replace(b"main", b"evil") + b" ", headers=other)
    assert answer.status == (202 if sender == "GitLab" else 403)  # GitLab's token does not sign the body


async def test_the_file_of_a_secret_may_come_from_windows(hooked: Site, tmp_path: Path) -> None:
    (tmp_path / "secret").write_bytes(f"{SECRET}\r\n".encode("utf-8-sig"))
    assert (await hooked.ask("POST", "/v1/hooks/hooked", headers={"X-Gitlab-Token": SECRET})).status == 202


async def test_a_sender_may_sign_with_the_byte_order_mark_of_the_same_file(hooked: Site, tmp_path: Path) -> None:
    (tmp_path / "secret").write_bytes(key := SECRET.encode("utf-8-sig"))
    headers = {"X-Hub-Signature-256": f"sha256={hmac.new(key, b'', 'sha256').hexdigest()}"}
    assert (await hooked.ask("POST", "/v1/hooks/hooked", headers=headers)).status == 202


async def test_a_pool_of_size_0_holds_runs_back_without_refusing_calls(site: Site) -> None:
    await site.ask("PUT", "/v1/pools/deploys", {"size": 0})
    await put(site, "hooked", webhook=True, overlap="queue_all", pool="deploys")
    answers = [await site.ask("POST", "/v1/hooks/hooked") for _ in range(5)]
    assert {(answer.status, answer.json["state"]) for answer in answers} == {(202, "queued")}


async def test_a_signed_call_without_an_event_may_have_fields_that_cannot_be_params(hooked: Site) -> None:
    body = b'{"@type": "Alert", "content-type": "text", "host": "db"}'
    headers = JSON | {"X-Hub-Signature-256": f"sha256={hmac_of(body)}"}
    answer = await hooked.ask("POST", "/v1/hooks/hooked", body, headers=headers)
    assert answer.status == 202, answer.text
    assert (answer.json["params"], answer.json["payload"]["left_out"]) == ({"host": "db"}, ["@type", "content-type"])
    assert payload_of(hooked, answer.json) == body


async def test_an_http_job_gets_only_params_that_fit_into_headers(site: Site) -> None:
    await put(site, "forward", shell=None, http={"url": "http://127.0.0.1:1/", "method": "POST"}, webhook=True)
    body = {"ref": "main", "repository": {"about": "x" * 5_000}, "message": "two\nlines"}
    answer = await site.ask("POST", "/v1/hooks/forward", body, headers={"X-GitHub-Event": "push"})
    assert answer.json["params"] == {"ref": "main"}
    assert answer.json["payload"]["left_out"] == ["repository", "message"]


async def test_the_payload_of_a_run_can_be_read(hooked: Site) -> None:
    body, headers, *_ = SENDERS["GitHub"]
    run = (await hooked.ask("POST", "/v1/hooks/hooked", body, headers=headers)).json
    answer = await hooked.get(f"/v1/runs/{run['id']}/payload")
    assert (answer.body, answer.headers["Content-Type"]) == (body, "application/octet-stream")
    await hooked.put_job()
    other = await hooked.run_job()
    assert (await hooked.get(f"/v1/runs/{other['id']}/payload")).status == 404
    assert (await hooked.get("/v1/runs/1/1/payload")).status == 404


async def test_a_signed_call_may_come_through_a_tunnel(hooked: Site) -> None:
    """The call names the tunnel as its host. Without a signature such a call is refused: a web page could send it by
    DNS rebinding.
    """
    body, headers, *_ = SENDERS["GitHub"]
    public = headers | {"Host": "abc.tunnel.example"}
    assert (await hooked.ask("POST", "/v1/hooks/hooked", body, headers=public)).status == 202
    await put(hooked, "open", webhook=True)
    for name in ("open", "nobody"):
        answer = await hooked.ask("POST", f"/v1/hooks/{name}", body, headers=public)
        assert (answer.status, answer.json["code"]) == (421, "misdirected")


async def test_the_ping_of_github_starts_no_run(hooked: Site) -> None:
    body = b'{"zen": "Keep it logically awesome."}'
    headers = JSON | {"X-Hub-Signature-256": f"sha256={hmac_of(body)}", "X-GitHub-Event": "ping"}
    answer = await hooked.ask("POST", "/v1/hooks/hooked", body, headers=headers)
    assert (answer.status, answer.json) == (200, {"event": "ping"})
    assert not hooked.node.state.runs
    assert (await hooked.ask("POST", "/v1/hooks/hooked", body, headers=JSON | {"X-GitHub-Event": "ping"})).status == 403


async def test_a_payload_may_have_1_mib(hooked: Site) -> None:
    for kind in (JSON, FORM):
        for more, status in ((0, 202), (1, 413)):
            text = json.dumps({"ref": "main", "text": ""})
            text = text.replace('""', f'"{"%" * (PAYLOAD_BYTES_MAX - len(text) + more)}"')
            body = text.encode() if kind is JSON else urlencode({"payload": text}).encode()
            signature = {"X-Hub-Signature-256": f"sha256={hmac_of(body)}"}
            answer = await hooked.ask("POST", "/v1/hooks/hooked", data=BytesIO(body), headers=kind | signature)
            assert answer.status == status, answer.text
            if status == 202:
                assert answer.json["params"] == {"ref": "main"}
                assert payload_of(hooked, answer.json).decode() == text
    assert not hooked.node.state.payload_uploads


async def test_a_repeated_call_with_a_long_payload_starts_one_run(hooked: Site) -> None:
    body = json.dumps({"text": "x" * 300_000}).encode()
    headers = JSON | {"X-Gitlab-Token": SECRET, "Idempotency-Key": "f5"}
    answers = [await hooked.ask("POST", "/v1/hooks/hooked", body, headers=headers) for _ in range(2)]
    assert answers[0].json["id"] == answers[1].json["id"]
    assert len(hooked.node.state.runs) == 1
    assert not hooked.node.state.payload_uploads


async def test_a_form_that_a_web_page_could_send_is_rejected(site: Site) -> None:
    await put(site, "open", webhook=True)
    assert (await site.ask("POST", "/v1/hooks/open", b"a=1", headers=FORM)).status == 415
    answer = await site.ask("POST", "/v1/hooks/open", b"a=1", headers=FORM | {"X-Event-Key": "repo:push"})
    assert (answer.status, answer.json["params"]) == (202, {"a": "1"})


async def test_bytes_that_are_not_utf_8_cause_no_server_error(hooked: Site, tmp_path: Path) -> None:
    (tmp_path / "secret").write_bytes(b"\xff\xfe")
    signature = hmac.new(b"\xff\xfe", b"{}", hashlib.sha256).hexdigest()
    right = JSON | {"X-Hub-Signature-256": f"sha256={signature}"}
    assert (await hooked.ask("POST", "/v1/hooks/hooked", b"{}", headers=right)).status == 202
    for kind in (JSON, FORM):
        assert (await hooked.ask("POST", "/v1/hooks/hooked", b"\xff", headers=right | kind)).status == 403
    signature = hmac.new(b"\xff\xfe", b"a=%ff", hashlib.sha256).hexdigest()
    signed = FORM | {"X-Hub-Signature-256": f"sha256={signature}"}
    assert (await hooked.ask("POST", "/v1/hooks/hooked", b"a=%ff", headers=signed)).status == 400
    (tmp_path / "secret").write_text("\n")
    answer = await hooked.ask("POST", "/v1/hooks/hooked", b"{}", headers=JSON | {"X-Gitlab-Token": ""})
    assert (answer.status, "is empty" in answer.text) == (409, True)


# Events and conditions.


async def test_an_event_starts_the_jobs_that_wait_for_it(site: Site) -> None:
    await put(site, "x", on={"event": "deployed"})
    answer = await site.ask("POST", "/v1/events/deployed", {"params": {"tag": "v1"}})
    assert (answer.status, answer.json) == (202, {"event": "default/deployed", "jobs": 1})
    (run,) = (await site.get("/v1/jobs/x/runs")).json["runs"]
    assert (run["params"], run["cause"]) == ({"tag": "v1"}, "event default/deployed")
    assert (await site.ask("POST", "/v1/events/ops%2Fdeployed")).json == {"event": "ops/deployed", "jobs": 0}


async def test_a_condition_that_becomes_true_starts_the_job(site: Site) -> None:
    await put(site, "low", when='state("stock") < 10')
    for value in (b"20", b"9", b"8"):
        await site.ask("PUT", "/v1/state/default/stock", value)
    (run,) = (await site.get("/v1/jobs/low/runs")).json["runs"]
    assert run["cause"].startswith("the condition became true when key default/stock changed at revision")
    wrong = await site.ask("PUT", "/v1/jobs/bad", {"shell": "true", "when": 'state("stock") <'})
    assert wrong.json["errors"] == [{"path": "when", "message": "column 17: a value is missing at the end"}]


# Health.


async def test_health_checks_are_listed_with_their_observers(site: Site) -> None:
    view = await put(site, "x", every="1h", checks=[{"name": "port", "endpoint": ":80"}])
    (row,) = (await site.get("/v1/health")).json["health"]
    assert (row["job"], row["check"], row["node"], row["well"]) == ("default/x", "port", "n1", None)
    assert row["reason"] == "check port: no result from node n1 yet"
    await site.node.do(ReportHealth("id-n1", 1, (HealthReport(view["uid"], "port", "id-n1", False, "refused"),)))
    (row,) = (await site.get("/v1/health?job=x")).json["health"]
    assert (row["well"], row["reason"]) == (False, "check port: refused (reported by 1 of 1 node)")
    (observation,) = row["observers"]
    assert (observation["node"], observation["well"], observation["detail"]) == ("n1", False, "refused")
    assert observation["since"].startswith("20")
    assert site.node.state.now_ms == NOW_MS
    assert (await site.get("/v1/health?job=nobody")).status == 404


@pytest.mark.parametrize("size", [10, PAYLOAD_BYTES_MAX // 2])
@pytest.mark.parametrize("obstacle", ["overlap", "pause"])
async def test_a_skipped_call_is_refused_and_runs_when_it_is_sent_again(site: Site, obstacle: str, size: int) -> None:
    await put(site, "hooked", webhook=True, overlap="forbid")
    first = await site.ask("POST", "/v1/hooks/hooked" if obstacle == "overlap" else "/v1/jobs/hooked:pause", {})
    body, headers = json.dumps({"texts": ["x" * size]}).encode(), JSON | {"Idempotency-Key": "delivery-2"}

    answer = await site.ask("POST", "/v1/hooks/hooked", body, headers=headers)
    assert (answer.status, answer.json["code"]) == (409, "not_ready")

    if obstacle == "overlap":
        await site.node.finish_attempt(first.json["id"])
    else:
        await site.ask("POST", "/v1/jobs/hooked:resume")
    answers = [await site.ask("POST", "/v1/hooks/hooked", body, headers=headers) for _ in range(2)]
    assert [(each.status, each.json["state"]) for each in answers] == [(202, "running")] * 2
    assert answers[0].json["id"] == answers[1].json["id"]
    assert payload_of(site, answers[0].json) == body


async def test_a_call_that_was_refused_runs_when_it_is_sent_again(site: Site) -> None:
    await put(site, "hooked")
    headers = {"Idempotency-Key": "delivery-1"}
    assert (await site.ask("POST", "/v1/hooks/hooked", {}, headers=headers)).status == 409
    await put(site, "hooked", webhook=True)
    assert (await site.ask("POST", "/v1/hooks/hooked", {}, headers=headers)).status == 202


async def test_the_sender_of_an_event_learns_which_jobs_got_no_run(site: Site) -> None:
    await put(site, "busy", on={"event": "deployed"}, overlap="forbid")
    await put(site, "free", on={"event": "deployed"})
    assert "skipped" not in (await site.ask("POST", "/v1/events/deployed")).json
    (skipped,) = (await site.ask("POST", "/v1/events/deployed")).json["skipped"]
    assert skipped["job"] == "default/busy"
    assert "was still running" in skipped["reason"]


async def test_a_call_beyond_the_limit_gets_429_and_runs_when_it_is_sent_again(site: Site) -> None:
    await site.ask("PUT", "/v1/jobs/hooked", {"shell": "true", "webhook": True})
    answers = [await site.ask("POST", "/v1/hooks/hooked", {"n": n}) for n in range(QUEUED_SLOTS_MAX + 1)]
    assert {each.status for each in answers} == {202}
    headers = JSON | {"Idempotency-Key": "delivery"}
    refused = await site.ask("POST", "/v1/hooks/hooked", b"{}", headers=headers)
    assert (refused.status, refused.json["code"]) == (429, "limit")
    assert "100 runs of hooked wait already" in refused.json["detail"]
    await site.node.finish_attempt(answers[0].json["id"])
    assert (await site.ask("POST", "/v1/hooks/hooked", b"{}", headers=headers)).status == 202


@pytest.mark.parametrize("headers", [{}, {"X-GitHub-Event": "push"}])
@pytest.mark.parametrize("value", ["x" * 20_000, ["x" * 20_000], "a\0b"], ids=["text", "list", "nul"])
@pytest.mark.parametrize("has_default", ["first", "step"])
async def test_no_default_replaces_a_field_that_does_not_fit(site: Site, has_default, value, headers) -> None:
    defaults = {has_default: {"dir": "tmp"}}
    await put(site, "first", webhook=True, params=defaults.get("first", {}))
    await put(site, "step", after=["first"], params=defaults.get("step", {}))
    answer = await site.ask("POST", "/v1/hooks/first", json.dumps({"dir": value}).encode(), headers=JSON | headers)
    assert (answer.status, "params.dir" in str(answer.json), site.node.state.runs) == (422, True, {})


async def test_a_field_that_the_job_names_goes_before_shorter_ones(site: Site) -> None:
    await put(site, "open", webhook=True, params={"dir": "tmp"})
    fields = {f"f{n}": "" for n in range(100)} | {"dir": "d" * 9_000, "log": "x" * 50_000}
    answer = await site.ask("POST", "/v1/hooks/open", json.dumps(fields).encode(), headers=JSON)
    assert (answer.status, answer.json["params"]["dir"]) == (202, fields["dir"])


@pytest.mark.parametrize(
    ("value", "headers", "status"),
    [("x" * 20_000, {}, 422), (["x" * 20_000], {}, 202), ("x" * 20_000, {"X-GitHub-Event": "push"}, 202)],
    ids=["text", "list", "service"],
)
async def test_a_command_without_params_gets_each_text_of_a_plain_call(site: Site, value, headers, status) -> None:
    await put(site, "open", webhook=True)
    answer = await site.ask("POST", "/v1/hooks/open", json.dumps({"dir": value}).encode(), headers=JSON | headers)
    assert answer.status == status
