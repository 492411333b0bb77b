"""Only other nodes must accept a connection quickly."""

import asyncio

import pytest

from peercron.background.tasks import BackgroundTasks
from peercron.node.outgoing import outgoing_session

pytestmark = pytest.mark.usefixtures("idle_time")


async def test_a_slow_handshake_of_a_service_outlasts_the_limit_for_nodes(site, monkeypatch):
    monkeypatch.setattr(outgoing_session, "PEER_CONNECT_S", 0.01)
    tasks, accepted = BackgroundTasks(site.node, site.clock), asyncio.Queue()
    async with await asyncio.start_server(lambda _, writer: accepted.put_nowait(writer), "127.0.0.1", 0) as silent:
        url = f"https://127.0.0.1:{silent.sockets[0].getsockname()[1]}"
        alert = asyncio.ensure_future(tasks.outbox.session.post(url))
        writers = [await accepted.get()]
        try:
            with pytest.raises(TimeoutError):
                await tasks.session.get(url)
            assert not alert.done()
        finally:
            alert.cancel()
            await asyncio.wait([alert])
            await tasks.close()
            for writer in [*writers, *[accepted.get_nowait() for _ in range(accepted.qsize())]]:
                writer.close()
