"""Creates jobs in any namespace, and runs them with a chosen output and duration."""

from __future__ import annotations

from urllib.parse import quote

from peercron.core.commands.runs import AttemptStarted
from tests.http_api.conftest import NOW_MS, Site


async def put(site: Site, key: str, **table) -> None:
    namespace, _, name = key.partition("/")
    trigger = {} if "after" in table else {"every": "1h"}
    body = {"name": name, "namespace": namespace, "shell": "true"} | trigger | table
    answer = await site.ask("PUT", f"/v1/jobs/{quote(key, safe='')}", body)
    assert answer.status in (200, 201), answer.text


async def start_run(site: Site, key: str, ago_ms: int = 0) -> str:
    run_id = (await site.run_job(quote(key, safe="")))["id"]
    await site.node.do(AttemptStarted(run_id, site.node.state.runs[run_id].attempts[-1].token, NOW_MS - ago_ms))
    return run_id


async def end_run(site: Site, key: str, error: str | None = None, took_ms: int = 0) -> str:
    """Run a job to its end. With an `error`, it writes this output and ends with exit code 1."""
    run_id = await start_run(site, key, took_ms)
    await site.node.finish_attempt(run_id, error or "", int(error is not None))
    return run_id
