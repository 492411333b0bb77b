"""The steps of a container, with a script in the place of the engine. Its one container is the file `container`."""

from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import Engine as Wanted
from peercron.core.model.task_kinds import EnvEntry, SecretSource
from peercron.core.reasons.outcomes import outcome_code
from peercron.execution import reasons
from peercron.execution.constants import CONTAINER_KILL_LEAD_S, REASON_CHARS_MAX
from peercron.execution.containers import leftovers, removal
from peercron.execution.containers.arguments import ENV_LINE_BYTES_MAX
from peercron.execution.containers.engine import Engine
from peercron.execution.lease import Deadlines, attempt_deadlines
from peercron.execution.memory_folder import create_memory_folder
from tests.execution.containers.conftest import below_guardian, task
from tests.execution.shepherd.test_unwritable_disk import mount
from tests.polling import until

#: A step waits as long as the file `hold-STEP` exists, and fails if `fail-STEP` exists.
SCRIPT = """#!/bin/sh
PATH=/usr/bin:/bin; cd "$HOME"; shift
echo "$*" >> calls; : > "in-$1"
while [ -e "hold-$1" ]; do sleep 0.01; done
if [ -e "fail-$1" ]; then echo "Error: $1 went wrong$KEY" >&2; exit 125; fi
case $1 in
  create) cat > env-file; printf %s "$KEY" > key; : > container;;
  start) echo hello
         if [ -e oom-by-file ] && [ "$OLDPWD" != / ]; then : > "$OLDPWD/oom"; fi;;
  container) if [ -e oom-by-state ]; then killed=true; else killed=false; fi
             if [ -e succeed ]; then code=0; else code=24; fi
             echo '{"Status": "exited", "Running": false, "ExitCode": '$code', "OOMKilled": '$killed'}';;
  rm) rm -f container;;
  ps) if [ -e container ]; then echo 0123abcd; fi
      if [ -e late ] && [ "$(grep -c ^ps calls)" = 2 ]; then mv late container; fi;;
esac
"""
#: Runs a runner with short limits. It sets signal handlers, so it needs a process of its own.
IMPATIENT = """
import sys
from peercron.execution.containers import runner
from peercron.execution.containers.engine import Engine
from peercron.execution.interfaces import AttemptSpec
from peercron.execution.process_attempts import launch_message
from peercron.system.redaction.masking import NO_MASK
from tests.execution.containers.conftest import task

folder, step = sys.argv[1:]
setattr(runner, "CREATION_S_MAX" if step == "create" else "ENGINE_ANSWER_S_MAX", 0.3)
runner.removal.CREATION_SETTLE_S = 0
keys = {"attempt": 1, "job_key": "default/a", "slot_ms": 0, "timeout_ms": 0, "kill_grace_ms": 0, "env": {}}
spec = AttemptSpec(run_id="a/1", token=1, task=task("true"), **keys)
engine = Engine(f"{folder}/podman", {"PATH": folder, "HOME": folder})
launch = launch_message("1", spec, spec.task, {})
print(runner.Runner(launch, engine, f"{folder}/record", 0, NO_MASK).run({})[1].failure)
"""


class Script:
    def __init__(self, folder):
        self.folder = folder
        folder.mkdir()
        (folder / "podman").write_text(SCRIPT)
        (folder / "podman").chmod(0o755)
        self.variables = {"PATH": str(folder), "HOME": str(folder)}

    def make(self, *names):
        for name in names:
            (self.folder / name).touch()

    def has(self, name):
        return (self.folder / name).exists()

    def steps(self):
        return [line.split()[0] for line in (self.folder / "calls").read_text().splitlines()]

    def record(self, stage):
        return removal.ContainerRecord("peercron-a-1-00", Engine(str(self.folder / "podman"), self.variables), stage)


@pytest.fixture
def engine(tmp_path):
    return Script(tmp_path / "engine")


@pytest.fixture
async def node(start_node, engine):
    return await start_node(engine.variables)


@pytest.mark.processes
async def test_a_container_is_removed_before_its_result_and_no_value_is_an_argument(node, engine):
    (node.folder / "secret").write_text("first-half\nsecond-half\n")
    env = (
        EnvEntry("KEY", SecretSource.FILE, str(node.folder / "secret")),
        EnvEntry("A", SecretSource.LITERAL, "plain"),
    )
    result = await node.run(task("true", env=env))
    assert (result.outcome, result.exit_code, result.output_tail) == (AttemptState.FAILED, 24, "hello\n")
    assert engine.steps() == ["image", "create", "start", "container", "rm", "ps"]
    assert (engine.folder / "env-file").read_text() == "A=plain\nPEERCRON_RUN_ID=uid/1\n"
    assert (engine.folder / "key").read_text() == "first-half\nsecond-half"
    calls = (engine.folder / "calls").read_text()
    assert "half" not in calls
    assert "plain" not in calls
    assert not list(node.data_dir.glob("**/*.container"))


@pytest.mark.processes
@pytest.mark.parametrize("sign", ["oom-by-state", "oom-by-file"])
async def test_a_lack_of_memory_is_the_reason_of_its_own_attempt_only(node, engine, sign):
    engine.make(sign)
    killed = await node.run(task("true", memory=32 << 20))
    assert outcome_code(killed.outcome, killed.reason) == "memory_max"
    assert (await node.run(task("true"))).reason.endswith("the host lacked memory")
    (engine.folder / sign).unlink()
    assert (await node.run(task("true", memory=32 << 20))).reason == "exit code 24"
    assert not list(node.data_dir.glob("**/*.container*"))


@pytest.mark.processes
@pytest.mark.parametrize("sign", ["oom-by-state", "oom-by-file"])
async def test_a_container_fails_if_any_of_its_processes_was_killed_for_memory(node, engine, sign):
    engine.make("succeed")
    assert (await node.run(task("true"))).reason == ""
    engine.make(sign)
    results = [await node.run(task("true", memory=memory)) for memory in (32 << 20, 0)]
    (engine.folder / "succeed").unlink()
    results.append(await node.run(task("true"), success_codes=(24,)))
    for each in results:
        assert each.outcome is AttemptState.FAILED
    assert ["memory_max" in each.reason for each in results] == [True, False, False]


@pytest.mark.processes
@pytest.mark.parametrize(
    ("line", "advice"), [("backup &", "add `wait $!`"), ("backup &> log", "> FILE 2>&1"), ("a & b & wait", "")]
)
async def test_a_stored_container_that_would_end_before_its_work_does_not_start(node, engine, line, advice):
    engine.make("succeed")
    for each in (task(line), task(line, entrypoint="sh", command=("-c", line))):
        result = await node.run(each)
        assert result.outcome is (AttemptState.FAILED if advice else AttemptState.SUCCEEDED)
        assert advice in result.reason


@pytest.mark.processes
async def test_an_engine_that_cannot_tell_how_the_container_ended_fails_the_attempt(node, engine):
    engine.make("succeed", "fail-container")
    result = await node.run(task("true"))
    assert (result.outcome, result.exit_code) == (AttemptState.FAILED, None)
    assert "cannot tell how the container ended" in result.reason


@pytest.mark.processes
async def test_a_variable_that_is_too_long_for_a_line_reaches_the_engine_whole(node, engine):
    await node.run(task("true", env=(EnvEntry("KEY", SecretSource.LITERAL, value := "x" * ENV_LINE_BYTES_MAX),)))
    assert (engine.folder / "key").read_text() == value


@pytest.mark.processes
@pytest.mark.parametrize("step", ["image", "create", "container"])
def test_an_engine_that_does_not_answer_in_time_fails_the_attempt(engine, step):
    engine.make("succeed", f"hold-{step}")
    done = subprocess.run(
        [sys.executable, "-c", IMPATIENT, str(engine.folder), step],
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
    )
    assert done.stdout.splitlines()[-1].startswith("podman cannot ")


@pytest.mark.processes
async def test_failures_before_the_start_have_their_own_codes(node, engine):
    engine.make("fail-image", "fail-pull")
    results = [
        await node.run(task("true", engine=Wanted.DOCKER)),
        await node.run(task("true")),
        await node.run(task("true", mounts=(f"{node.folder}/none:/a",))),
        await node.run(task("true", env=(EnvEntry("DOCKER_HOST", SecretSource.LITERAL, "a\nb"),))),
    ]
    assert [(each.outcome, outcome_code(each.outcome, each.reason), each.exit_code) for each in results] == [
        ("refused", "engine_missing", None),
        ("failed", "engine_error", None),
        ("failed", "cannot_start", None),
        ("failed", "cannot_start", None),
    ]
    assert results[0].started_ms is None
    assert results[1].reason == "podman cannot pull the image: pull went wrong"
    assert "create" not in engine.steps()


@pytest.mark.processes
async def test_a_long_secret_in_an_error_of_the_engine_is_masked(node, engine):
    engine.make("fail-create")
    (node.folder / "secret").write_text("\n".join(f"hunter{n}" * 30 for n in range(3)))
    result = await node.run(task("true", env=(EnvEntry("KEY", SecretSource.FILE, str(node.folder / "secret")),)))
    assert result.reason.startswith("podman cannot create the container: create went wrong")
    assert "hunter" not in result.reason


@pytest.mark.processes
async def test_a_cancel_ends_a_pull_at_once(node, engine):
    engine.make("fail-image", "hold-pull")
    key = node.launch(task("true"), kill_grace_ms=100_000)
    await until(lambda: engine.has("in-pull"))
    node.supervisor.stop(*key, "no longer needed")
    assert (await node.result(key)).outcome is AttemptState.CANCELLED
    assert engine.steps() == ["image", "pull"]


@pytest.mark.processes
async def test_a_container_that_is_created_during_the_end_of_its_attempt_never_starts(node, engine):
    engine.make("hold-create")
    key = node.launch(task("true"))
    await until(lambda: engine.has("in-create"))
    (runner,) = below_guardian(node, "peercron-ctr")
    os.kill(runner.pid, signal.SIGUSR1)
    (engine.folder / "hold-create").unlink()
    await node.result(key)
    assert engine.steps() == ["image", "create", "rm", "ps"]
    assert not engine.has("container")


@pytest.mark.processes
@pytest.mark.parametrize("victim", ["peercron-ctr", "peercron-run"])
async def test_the_attempt_of_a_killed_helper_ends_only_after_the_removal(node, engine, victim):
    engine.make("hold-start")
    key = node.launch(task("true"))
    await until(lambda: engine.has("in-start"))
    (runner,), (killed,) = below_guardian(node, "peercron-ctr"), below_guardian(node, victim)
    engine.make("hold-rm")
    os.kill(runner.pid, signal.SIGSTOP)
    os.kill(killed.pid, signal.SIGKILL)
    await until(lambda: engine.has("in-rm"))
    await node.run(task("true", engine=Wanted.DOCKER))  # an earlier report would have arrived before this one
    assert key not in node.results
    (engine.folder / "hold-rm").unlink()
    assert (await node.result(key)).reason.startswith("the peercron process that ")
    assert not engine.has("container")


@pytest.mark.processes
async def test_the_attempt_of_a_dead_guardian_says_that_its_container_stays(node, engine, monkeypatch):
    monkeypatch.setattr(leftovers, "REMOVAL_S_MAX", 0.3)
    engine.make("hold-start", "fail-rm")
    key = node.launch(task("true"))
    await until(lambda: engine.has("in-start"))
    helpers = [*below_guardian(node, "peercron-ctr"), *below_guardian(node, "peercron-run")]
    for signum in (signal.SIGSTOP, signal.SIGKILL):
        for pid in (*(each.pid for each in helpers), node.supervisor.guardian_pid):
            os.kill(pid, signum)
    reason = (await node.result(key)).reason
    assert reason.startswith("the guardian of the node died; container peercron-job-1-")
    assert " may still run: podman did not remove it: " in reason


@pytest.mark.processes
async def test_a_node_removes_recorded_containers_before_it_starts(start_node, engine, tmp_path):
    records = tmp_path / "data/attempts"
    records.mkdir(parents=True)
    removal.write_record(removal.record_path(str(records), "7-a"), engine.record(removal.STARTED))
    (records / "8-cut-short.container").write_text('["peercron-')
    engine.make("container")
    await start_node(engine.variables)
    assert engine.steps() == ["kill", "rm", "ps"]
    assert (engine.has("container"), list(records.iterdir())) == (False, [])


@pytest.mark.processes
def test_a_container_that_appears_after_its_client_was_killed_is_removed(engine):
    engine.make("late")
    assert removal.remove(engine.record(removal.CREATING)) == ""
    assert not engine.has("late")
    assert not engine.has("container")


@pytest.mark.processes
@pytest.mark.parametrize(("stage", "fate"), [(removal.STARTED, "may still run"), (removal.EXITED, "may be left")])
@pytest.mark.parametrize("trouble", ["fail-rm", "hold-ps"])
def test_a_container_that_stays_is_named_and_keeps_its_record(engine, tmp_path, stage, fate, trouble):
    engine.make("container", trouble)
    removal.write_record(path := str(tmp_path / "7.container"), engine.record(stage))
    assert removal.remove_recorded(path, 0.1).startswith(
        f"container peercron-a-1-00 {fate}: podman did not remove it: "
    )
    assert os.path.exists(path)


def test_a_long_reason_leaves_room_for_the_warning():
    text = reasons.with_warning("x" * REASON_CHARS_MAX, "container a may still run")
    assert (len(text), text.endswith("x; container a may still run")) == (REASON_CHARS_MAX, True)


def test_a_container_is_killed_earlier_than_a_command():
    launch, lease = {"until": [], "keep": False}, Deadlines(10.0, 11.0)
    assert attempt_deadlines(launch, lease) == lease
    assert attempt_deadlines(launch | {"container": {}}, lease) == (10.0, 11.0 - CONTAINER_KILL_LEAD_S)


@pytest.mark.root
async def test_a_container_starts_on_a_full_disk_and_is_removed_after_its_guardian(node, engine, monkeypatch):
    monkeypatch.setenv("PATH", os.defpath)
    records = node.data_dir / "attempts"
    if os.geteuid() or mount("-t", "tmpfs", "-o", "size=64k,nr_inodes=1", "tmpfs", records):
        pytest.skip("needs root, to mount a small disk")
    try:
        engine.make("succeed")
        assert (await node.run(task("true"))).outcome is AttemptState.SUCCEEDED
        engine.make("container")
        removal.write_record(removal.record_path(str(create_memory_folder(records)), "1"), engine.record("started"))
        assert (leftovers.remove_left_containers(node.data_dir), engine.has("container")) == ({}, False)
    finally:
        create_memory_folder(records).rmdir()
        mount("--lazy", records, program="umount")
