"""A member that hangs can be drained."""

from __future__ import annotations

import asyncio

import pytest

from peercron.background.handover import Handover
from peercron.cli.cluster import handover
from peercron.http_api.routes.cluster import members
from tests.cli.conftest import Shell


def test_the_command_waits_longer_than_the_node_waits_for_a_member(
    shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert handover.ANSWER_S >= members.HANDOVER_S
    monkeypatch.setattr(Handover, "left", lambda _: asyncio.Event().wait())
    monkeypatch.setattr(members, "HANDOVER_S", 1.5)
    result = shell("member", "drain", "n1", "--wait", "--timeout", "1s")
    assert (result.exit_code, "n1 does not answer" in result.stderr) == (0, True), result.stderr
