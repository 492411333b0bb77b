"""The standard error of a line of a crontab is kept apart, and still is part of the output."""

from __future__ import annotations

import os

import pytest

from peercron.core.limits import ERROR_OUTPUT_BYTES_MAX
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask, EnvEntry, SecretSource
from peercron.execution.interfaces import AttemptResult
from peercron.system.text.error_lines import find_error_line
from tests.execution.conftest import Harness
from tests.polling import until

pytestmark = pytest.mark.processes

DENIED = "mysqldump: Access denied\n"
MUCH = "seq 100000"
#: A limit of memory needs a fork.
STARTS = {"spawn": {}, "fork": {"memory_max_bytes": 1 << 30}}


async def run(node: Harness, line: str, **keys) -> AttemptResult:
    task = CommandTask(shell=line, **{"cwd": str(node.folder)} | keys)
    return await node.run(task, reports_error_output=True)


@pytest.mark.parametrize("start", STARTS)
@pytest.mark.parametrize(
    ("line", "output", "errors"),
    [
        ("echo a", "a\n", ""),
        ("echo a >&2", "a\n", "a\n"),
        ("echo a > /dev/stderr", "a\n", "a\n"),
        ("{ echo a >&2; echo b; } 2>&1", "a\nb\n", ""),
        ("{ echo a >&2; } | cat", "a\n", "a\n"),
        ("echo >&2", "\n", ""),
        ("exec >&-; (while kill -0 $$ 2>&-; do :; done; echo late >&2) &", "late\n", "late\n"),
    ],
)
async def test_only_standard_error_is_error_output(node: Harness, start, line, output, errors) -> None:
    result = await run(node, line, **STARTS[start])
    assert (result.outcome, result.output_tail, result.error_output) == (AttemptState.SUCCEEDED, output, errors)


async def test_other_jobs_have_one_pipe(node: Harness) -> None:
    result = await node.run("echo a >&2; [ /dev/stdout -ef /dev/stderr ]")
    assert (result.exit_code, result.output_tail, result.error_output) == (0, "a\n", "")


@pytest.mark.skipif(os.getuid() != 0, reason="only root can become another user")
async def test_another_user_can_open_its_standard_error(node: Harness) -> None:
    assert (await run(node, "echo a > /dev/stderr", user="nobody", cwd="/")).error_output == "a\n"


async def test_the_output_has_both_streams_in_turns(node: Harness) -> None:
    def seen(text: str) -> str:
        return f"until grep -rqs {text} {node.data_dir}/output; do :; done"

    line = f"echo one >&2; {seen('one')}; echo two; {seen('two')}; echo three >&2"
    assert (await run(node, line)).output_tail == "one\ntwo\nthree\n"


async def test_much_standard_output_does_not_drown_an_error(node: Harness) -> None:
    result = await run(node, f"printf '{DENIED}' >&2; {MUCH}; exit 2")
    assert result.error_output == DENIED
    assert find_error_line(result.output_tail).text == DENIED.strip()


async def test_much_error_output_is_cut_and_keeps_its_error_line(node: Harness) -> None:
    result = await run(node, f"exec >&2; {MUCH}; printf '{DENIED}'; seq -f 'going on with table %060g' 50")
    assert len(result.error_output.encode()) <= ERROR_OUTPUT_BYTES_MAX
    assert DENIED in result.error_output


@pytest.mark.parametrize(("own", "other"), [(1, 2), (2, 1)])
async def test_a_secret_is_masked_if_the_other_stream_comes_between_its_halves(node: Harness, own, other) -> None:
    (node.folder / "secret").write_text("tulip4garden")
    env = (EnvEntry("PASSWORD", SecretSource.FILE, str(node.folder / "secret")),)
    wait = f"until grep -rqs BETWEEN {node.data_dir}/output; do :; done"
    result = await run(node, f"printf tulip4 >&{own}; echo BETWEEN >&{other}; {wait}; echo garden >&{own}", env=env)
    assert (result.output_tail, result.error_output) == ("BETWEEN\n***\n", "***\n" if own == 2 else "BETWEEN\n")


async def test_a_daemon_can_write_to_standard_error_after_the_run(node: Harness) -> None:
    daemon = f"touch ready; until [ -e go ]; do sleep 0.01; done; {MUCH} >&2 && touch done"
    try:
        result = await run(node, f"setsid sh -c '{daemon}' & until [ -e ready ]; do :; done")
    finally:
        (node.folder / "go").touch()
    assert result.outcome is AttemptState.SUCCEEDED
    await until((node.folder / "done").exists)
