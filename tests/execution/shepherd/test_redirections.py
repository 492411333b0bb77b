"""A text with `&>` does what bash would do, or it does not start."""

from __future__ import annotations

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.system.shell import redirections

pytestmark = pytest.mark.processes

LINE = "./backup &> log && rm original"


async def run(node, code, **task):
    (node.folder / "backup").write_text(f"#!/bin/sh\necho out; echo err >&2; exit {code}\n")
    (node.folder / "backup").chmod(0o755)
    (node.folder / "original").touch()
    return await node.run(CommandTask(**task, cwd=str(node.folder)))


@pytest.mark.parametrize("code", [0, 3])
@pytest.mark.parametrize(
    "task",
    [
        {"shell": LINE},
        {"shell": LINE.replace("&>", "&>>")},
        {"shell": f"flock lock -c '{LINE}'"},
        {"argv": ("sh", "-ec", LINE)},
        {"argv": ("flock", "lock", "-c", LINE)},
        {"script": LINE},
        {"script": f"#!/bin/sh -e\n{LINE}"},
        {"script": f"#!/usr/bin/env sh\n{LINE}"},
    ],
    ids=lambda task: repr(*task.values()),
)
async def test_the_original_is_deleted_only_after_a_good_backup(node, task, code):
    result = await run(node, code, **task)
    assert (result.exit_code, (node.folder / "original").exists()) == (code, bool(code))
    assert (node.folder / "log").read_text() == "out\nerr\n"


@pytest.mark.parametrize("task", [{"shell": f"nice sh -c '{LINE}'"}, {"argv": ("nice", "sh", "-c", LINE)}])
async def test_a_stored_job_with_an_inner_sh_keeps_the_original(node, task):
    result = await run(node, 3, **task)
    assert (result.outcome, (node.folder / "original").exists()) == (AttemptState.FAILED, True)
    assert result.reason.endswith("write > FILE 2>&1") == redirections.misreads_redirection()


async def test_a_line_that_only_quotes_it_prints_what_it_does_in_sh(node):
    line = 'echo "a\\nb"; echo -n c | sed "s/c/<&{}/"'
    plain, quoted = [(await node.run(line.format(end))).output_tail for end in ("]", ">")]
    assert quoted == plain.replace("]", ">")
