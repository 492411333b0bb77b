"""A running attempt can use its cluster. The requests are authenticated and retried."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.idempotency import Once
from peercron.core.model.tokens import Scope
from peercron.errors import ConfigError, LeaseLost, NoLeader, OutcomeUnknown, Refused
from peercron.formats.api.credentials import digest_of, fresh_token, run_credential
from peercron.jobs import PlainRunContext, cluster_client
from peercron.jobs.cluster_client import ClusterClient, context_from
from tests.http_api.conftest import Site

pytestmark = pytest.mark.usefixtures("idle_time")


async def environment(site: Site, **changes: str) -> dict[str, str]:
    await site.put_job()
    run = await site.run_job()
    token = run["attempts"][0]["token"]
    settings = site.node.settings
    return {
        "PEERCRON_JOB": run["job"],
        "PEERCRON_RUN_ID": run["id"],
        "PEERCRON_ATTEMPT": "1",
        "PEERCRON_SLOT": "2026-12-01T10:00:00.000Z",
        "PEERCRON_NODE": "n1",
        "PEERCRON_FENCING_TOKEN": str(token),
        "PEERCRON_URL": site.url,
        "PEERCRON_TOKEN": run_credential(site.node.credential_key, settings.cluster, run["id"], token),
    } | changes


WORK: dict[str, Any] = {"deadline_ms": 0, "params": [["day", "mon"]], "checkpoint": '{"done":3}'}


async def test_a_run_can_save_a_checkpoint(site: Site) -> None:
    environ = await environment(site)
    ctx = context_from(environ, WORK, ClusterClient(environ, ""))
    await ctx.checkpoint({"done": 4})
    assert site.node.state.runs[ctx.run_id].checkpoint == b'{"done":4}'
    assert (ctx.params, ctx.last_checkpoint, ctx.deadline) == ({"day": "mon"}, {"done": 3}, None)


async def test_a_checkpoint_of_an_ended_attempt_raises_lease_lost(site: Site) -> None:
    environ = await environment(site)
    await site.node.finish_attempt(environ["PEERCRON_RUN_ID"])
    with pytest.raises(LeaseLost, match="no longer counts this attempt"):
        await ClusterClient(environ, "").checkpoint("1")


async def test_a_wrong_credential_is_rejected(site: Site) -> None:
    environ = await environment(site, PEERCRON_TOKEN="guessed")
    with pytest.raises(Refused) as caught:
        await ClusterClient(environ, "").checkpoint("1")
    assert caught.value.code == "forbidden"


async def test_a_checkpoint_is_retried_until_there_is_a_leader(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    environ = await environment(site)
    propose, problems = site.node.propose, [NoLeader(), OutcomeUnknown()]

    async def elect(*given: Any, **named: Any) -> Any:
        if problems:
            raise problems.pop()
        return await propose(*given, **named)

    monkeypatch.setattr(site.node, "propose", elect)
    await ClusterClient(environ, "").checkpoint("5")
    assert not problems
    assert site.node.state.runs[environ["PEERCRON_RUN_ID"]].checkpoint == b"5"


async def test_retries_end_if_the_cluster_does_not_respond(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    environ = await environment(site, PEERCRON_URL="http://127.0.0.1:1")
    monkeypatch.setattr(cluster_client, "RETRY_S", 0.1)
    with pytest.raises(NoLeader, match="does not answer"):
        await ClusterClient(environ, "").checkpoint("1")


async def test_an_attempt_that_waits_for_its_cluster_goes_on_beyond_the_timeouts(site: Site, monkeypatch) -> None:
    environ = await environment(site)
    monkeypatch.setattr(cluster_client, "RETRY_S", 0.0)
    propose, problems = site.node.propose, []

    async def elect(*given: Any, **named: Any) -> Any:
        if problems:
            raise problems.pop()
        return await propose(*given, **named)

    monkeypatch.setattr(site.node, "propose", elect)
    reach = ClusterClient(environ, "", waits_for_cluster=True)
    reach._client_arguments["timeout"] = "200ms"
    problems += [NoLeader()] * 3
    await reach.checkpoint("5")
    problems += [NoLeader()] * 5
    assert await reach.client.state.incr("n") == 1
    await reach.close()


async def test_an_attempt_stops_repeating_a_write_whose_result_was_dropped(site: Site, monkeypatch) -> None:
    reach = ClusterClient(await environment(site), "", waits_for_cluster=True)
    monkeypatch.setattr("peercron.core.apply.idempotency.ANSWERS_KEPT", 1)
    propose, tries = site.node.propose, []

    async def lose_first_answer(*given: Any, **named: Any) -> Any:
        tries.append(given)
        assert len(tries) < 5, "the client would go on for ever"
        await propose(*given, **named)
        await propose(PutKey("default", "other", b""), 5, once=Once("other", b""))
        raise OutcomeUnknown

    monkeypatch.setattr(site.node, "propose", lose_first_answer)
    with pytest.raises(OutcomeUnknown, match="no longer kept"):
        await reach.client.state.incr("n")
    await reach.close()
    assert len(tries) == 2


async def test_a_write_stays_unknown_if_its_attempt_ends_between_two_tries(site: Site, monkeypatch) -> None:
    environ = await environment(site)
    reach, propose = ClusterClient(environ, ""), site.node.propose

    async def lose_answer(*given: Any, **named: Any) -> Any:
        monkeypatch.setattr(site.node, "propose", propose)
        await propose(*given, **named)
        await site.node.finish_attempt(environ["PEERCRON_RUN_ID"])
        raise OutcomeUnknown

    await propose(CreateToken("ops", digest_of(fresh_token()), (Scope.ADMIN,)), 5)
    monkeypatch.setattr(site.node, "propose", lose_answer)
    with pytest.raises(OutcomeUnknown, match="has ended"):
        await reach.client.state.incr("n")
    with pytest.raises(Refused) as caught:
        await reach.client.state.incr("n")
    await reach.close()
    assert (caught.value.code, site.node.state.keys["default"]["n"].value) == ("stale_token", b"1")


async def test_coroutines_and_threads_can_use_the_shared_state(site: Site) -> None:
    environ = await environment(site)
    reach = ClusterClient(environ, "")
    ctx = context_from(environ, WORK, reach)
    assert await ctx.state.incr("search/generation") == 1

    def plainly() -> Any:
        return reach.plain_client.state.get("search/generation")

    assert await asyncio.to_thread(plainly) == 1
    await reach.close()


async def test_a_lock_of_a_run_ends_with_its_attempt(site: Site) -> None:
    environ = await environment(site)
    reach = ClusterClient(environ, "")
    lock = context_from(environ, WORK, reach).lock("search/index", ttl="1h")
    assert await lock.acquire() > 0
    (grant,) = site.node.state.lock_grants["search/index"].values()
    assert (grant.claim.run_id, grant.claim.owner.partition("/")[0]) == (environ["PEERCRON_RUN_ID"], "n1")
    await site.node.finish_attempt(environ["PEERCRON_RUN_ID"])
    assert "search/index" not in site.node.state.lock_grants
    await lock.release()
    assert "lost before" in lock.lost
    await reach.close()


async def test_a_lock_without_a_ttl_lasts_as_long_as_its_attempt(site: Site) -> None:
    environ = await environment(site)
    reach = ClusterClient(environ, "")
    async with context_from(environ, WORK, reach).lock("search/index") as lock:
        assert lock.held
        assert site.node.state.leases == {}, "the lock needs no renewal and no client session"
    assert "search/index" not in site.node.state.lock_grants
    await reach.close()


async def test_the_tasks_and_threads_of_a_run_take_turns_at_a_lock(site: Site) -> None:
    """The cluster counts them as one owner, which must not wait for itself."""
    environ = await environment(site)
    reach = ClusterClient(environ, "")
    ctx = context_from(environ, WORK, reach)
    plain = PlainRunContext(ctx, asyncio.get_running_loop())
    lock, plain_lock = ctx.lock("a"), plain.lock("b")

    async def task() -> int:
        async with lock:
            await ctx.state.put("a", await ctx.state.get("a", 0) + 1)
        return lock.token

    def thread() -> int:
        with plain_lock:
            plain.state.put("b", plain.state.get("b", 0) + 1)
        return plain_lock.token

    work = [*(task() for _ in range(8)), *(asyncio.to_thread(thread) for _ in range(8))]
    tokens = await asyncio.gather(*work, return_exceptions=True)
    assert ({type(each) for each in tokens}, len(set(tokens))) == ({int}, 16)
    assert (await ctx.state.get("a"), await ctx.state.get("b")) == (8, 8)
    await reach.close()


async def test_a_run_cannot_take_a_lock_for_another_run(site: Site) -> None:
    environ = await environment(site, PEERCRON_TOKEN="guessed")
    reach = ClusterClient(environ, "")
    with pytest.raises(ConfigError, match="must be `Bearer` and the PEERCRON_TOKEN of this attempt"):
        await reach.client.lock("search/index").acquire()
    assert not site.node.state.lock_grants
    await reach.close()


async def test_a_live_run_keeps_its_access_when_tokens_are_created(site: Site) -> None:
    environ = await environment(site)
    await site.node.do(CreateToken("ops", digest_of(fresh_token()), (Scope.ADMIN,)))
    ctx = context_from(environ, WORK, reach := ClusterClient(environ, ""))
    assert await ctx.state.incr("n") == 1
    await ctx.queue("mail").put({"n": 1})
    await ctx.checkpoint(5)
    lock = ctx.lock("search/index")
    assert await lock.acquire() > 0
    await site.node.finish_attempt(ctx.run_id)
    await lock.release()
    assert "lost before" in lock.lost
    with pytest.raises(LeaseLost, match="no longer counts this attempt"):
        await ctx.checkpoint(6)
    with pytest.raises(Refused, match="has ended, so its credential is no longer valid") as caught:
        await ctx.state.incr("n")
    assert caught.value.code == "stale_token"
    await reach.close()
