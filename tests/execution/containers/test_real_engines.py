"""Containers in real podman, and through the real client of docker against podman's API service."""

from __future__ import annotations

import asyncio
import functools
import hashlib
import json
import math
import os
import shutil
import signal
import socket
from dataclasses import replace

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import Engine, EnvEntry, Pull, Reference, SecretSource
from peercron.core.reasons.outcomes import outcome_code
from peercron.execution.host_processes import send_signal_to_all
from tests.execution.conftest import is_dead
from tests.execution.containers.conftest import IMAGE, below_guardian, processes_with, task
from tests.polling import until

pytestmark = pytest.mark.root


@pytest.fixture(params=[Engine.PODMAN, Engine.DOCKER])
def engine(request, podman):
    if not shutil.which(request.param):
        pytest.skip(f"needs {request.param}")
    return request.param


@pytest.fixture
async def node(start_node, podman, engine):
    await until(podman.socket.exists)
    node = await start_node(podman.variables)
    node.task = functools.partial(task, engine=engine, pull=Pull.NEVER, mounts=(f"{node.folder}:/work",))
    yield node
    assert podman.containers() == []
    await until(lambda: not processes_with(f"{podman.folder}/root/vfs-containers"))  # the monitors of containers


def word_of(node):
    """Return a word by which the processes of this test's containers can be found."""
    return f"started-by-{node.supervisor.guardian_pid}-only"


async def endless(node, trap="''", **given):
    """Start a container that runs until it is ended. Returns the attempt and the processes in the container."""
    word = word_of(node)
    key = node.launch(node.task(f"trap {trap} TERM; touch /work/{word}; while :; do sleep 0.1; done"), **given)
    await until((node.folder / word).exists, 30)
    inside = processes_with(word)
    assert inside
    return key, inside


async def ended(node, podman, key, inside):
    """Return the result, and check that the container was gone when it was reported."""
    result = await node.result(key, 60)
    assert all(map(is_dead, inside))
    assert podman.containers() == []
    return result


async def test_a_container_gets_variables_input_and_results_and_returns_its_own(node):
    values = {
        "PATH": "/bin",
        "DOCKER_HOST": "for the job",
        "PLAIN": ' a="b" #é$x ',
        "LINES": "one\ntwo",
        "LONG": "x" * 70_000,
    }
    env = tuple(EnvEntry(name, SecretSource.LITERAL, value) for name, value in values.items())
    script = 'echo "$DOCKER_HOST|$PLAIN|$LINES|${#LONG}|$PEERCRON_RUN_ID|$(id -u)|$PWD"; '
    script += "cat - $PEERCRON_RESULTS; echo rows=5 > $PEERCRON_RESULT"
    container = node.task(script, env=env, user="1234:1234", workdir="/bin")
    result = await node.run(container, payload=b"body\n", results='{"a":1}')
    assert (result.outcome, result.reason, result.exit_code) == (AttemptState.SUCCEEDED, "", 0), result.output_tail
    assert result.output_tail == 'for the job| a="b" #é$x |one\ntwo|70000|uid/1|1234|/bin\nbody\n{"a":1}'
    assert json.loads(result.result) == {"rows": "5"}


@pytest.mark.parametrize("found_by", ["HOME", "DOCKER_CONFIG"])
async def test_the_proxies_of_dockers_configuration_neither_reach_a_container_nor_replace_its_own(
    start_node, podman, engine, tmp_path, found_by
):
    folder = tmp_path / ".docker"
    context = folder / "contexts/meta" / hashlib.sha256(b"rootless").hexdigest()
    context.mkdir(parents=True)
    endpoints = {"docker": {"Host": podman.variables["DOCKER_HOST"]}}
    (context / "meta.json").write_text(json.dumps({"Name": "rootless", "Metadata": {}, "Endpoints": endpoints}))
    proxies = {f"{kind}Proxy": "http://node:password@127.0.0.1:1" for kind in ("http", "https", "ftp", "all", "no")}
    (folder / "config.json").write_text(json.dumps({"proxies": {"default": proxies}}))
    # Only the context names the daemon, so the client still needs the other files of its folder.
    variables = {name: value for name, value in podman.variables.items() if not name.startswith("DOCKER_")}
    variables |= {"DOCKER_CONTEXT": "rootless", found_by: str(tmp_path if found_by == "HOME" else folder)}
    await until(podman.socket.exists)
    node = await start_node(variables)
    own = (EnvEntry("HTTPS_PROXY", SecretSource.LITERAL, "own"),)
    result = await node.run(task("busybox env | busybox grep -i _proxy=", env=own, engine=engine, pull=Pull.NEVER))
    assert result.output_tail == "HTTPS_PROXY=own\n", result.reason


async def test_secrets_reach_the_container_but_no_command_line_and_no_output(node):
    secret = f"secret-{node.supervisor.guardian_pid}"
    (node.folder / "dsn").write_text(f"{secret}-a\n{secret}-b\n")
    (node.folder / "dotenv").write_text(f"TOKEN={secret}-c\n")
    script = 'echo "$DSN|$TOKEN" > /work/seen; cat /work/seen; until [ -e /work/go ]; do sleep 0.05; done'
    container = node.task(script, env=(EnvEntry("DSN", SecretSource.FILE, str(node.folder / "dsn")),))
    key = node.launch(replace(container, env_file=Reference(SecretSource.FILE, str(node.folder / "dotenv"))))
    await until((node.folder / "seen").exists, 30)
    assert processes_with(secret) == []
    (node.folder / "go").touch()
    result = await node.result(key)
    assert (node.folder / "seen").read_text() == f"{secret}-a\n{secret}-b|{secret}-c\n"
    assert "|" in result.output_tail
    assert secret not in result.output_tail


@pytest.mark.parametrize("code", [3, 125])
async def test_the_exit_code_is_that_of_the_container(node, code):
    result = await node.run(node.task(f"echo no >&2; exit {code}"))
    assert (result.outcome, result.exit_code, result.reason) == (AttemptState.FAILED, code, f"exit code {code}")
    assert result.output_tail == "no\n"


@pytest.mark.parametrize(
    ("change", "step"),
    [({"image": "localhost/none"}, "create"), ({"command": ("nothing",)}, "start")],
)
async def test_an_error_of_the_engine_has_no_exit_code(node, engine, change, step):
    result = await node.run(node.task("", **change))
    assert (result.outcome, result.exit_code) == (AttemptState.FAILED, None)
    assert result.reason.startswith(f"{engine} cannot {step} the container: ")
    assert outcome_code("failed", result.reason) == "engine_error"


async def test_only_an_exit_code_of_the_container_can_count_as_success(node):
    codes = (1, 24, 125, 126, 127)
    allowed = await node.run(node.task("exit 24"), success_codes=codes)
    assert (allowed.outcome, allowed.exit_code) == (AttemptState.SUCCEEDED, 24)
    assert (await node.run(node.task("", command=("nothing",)), success_codes=codes)).outcome is AttemptState.FAILED


async def test_memory_max_ends_the_container(node, podman, engine):
    if engine is Engine.DOCKER and int(podman.call("version", "--format={{.Version}}").partition(".")[0]) < 5:
        pytest.skip("before version 5, podman's API does not report a lack of memory as the daemon of docker does")
    result = await node.run(node.task("a=x; while [ ${#a} -lt 200000000 ]; do a=$a$a; done", memory=32 << 20))
    assert (result.outcome, outcome_code("failed", result.reason)) == (AttemptState.FAILED, "memory_max")


async def test_a_child_that_is_killed_for_memory_fails_the_attempt(node, podman, engine):
    """The kernel kills only the child, or on some hosts all processes of the container."""
    if engine is Engine.DOCKER and int(podman.call("version", "--format={{.Version}}").partition(".")[0]) < 5:
        pytest.skip("before version 5, podman's API does not report a lack of memory as the daemon of docker does")
    result = await node.run(node.task("(a=x; while [ ${#a} -lt 200000000 ]; do a=$a$a; done) | cat", memory=32 << 20))
    assert "memory_max" in result.reason
    assert result.outcome is AttemptState.FAILED


async def test_a_fork_beyond_processes_max_fails_in_the_container(node):
    result = await node.run(node.task("for n in $(cat /proc/self/stat); do sleep 60 & done; wait"), processes_max=20)
    assert (result.outcome, "fork" in result.output_tail) == (AttemptState.FAILED, True)


async def test_a_cancel_sends_term_and_waits(node, podman):
    key, inside = await endless(node, trap="'echo bye; exit 7'", kill_grace_ms=50_000)
    assert podman.containers()[0].startswith("peercron-job-1-")
    node.supervisor.stop(*key, "no longer needed")
    result = await ended(node, podman, key, inside)
    assert (result.outcome, result.exit_code, result.output_tail) == (AttemptState.CANCELLED, 7, "bye\n")


async def test_init_lets_term_end_a_program_without_a_handler(node):
    if not shutil.which("catatonit"):
        pytest.skip("needs catatonit")
    key = node.launch(node.task("touch /work/up; exec sleep 100", init=True), kill_grace_ms=50_000)
    await until((node.folder / "up").exists, 30)
    node.supervisor.stop(*key, "no longer needed")
    assert (await node.result(key)).exit_code == 128 + signal.SIGTERM


async def test_a_timeout_kills_a_container_that_ignores_term(node, podman):
    key, inside = await endless(node, timeout_ms=5_000, kill_grace_ms=200)
    result = await ended(node, podman, key, inside)
    assert (result.outcome, result.reason) == (AttemptState.TIMED_OUT, "timed out after 5 s")


async def test_the_end_of_the_lease_kills_the_container(node, podman):
    key, inside = await endless(node, kill_grace_ms=100_000)
    node.lease(0.0, 0.4)
    result = await ended(node, podman, key, inside)
    assert (result.outcome, result.reason) == (AttemptState.LOST, "the node's lease ended")


@pytest.mark.parametrize("victims", ["client", "runner", "shepherd", "guardian", "guardian shepherd runner client"])
async def test_the_container_is_gone_whichever_process_is_killed(node, podman, engine, victims):
    key, inside = await endless(node, kill_grace_ms=200)
    names = {"client": engine, "runner": "peercron-ctr", "shepherd": "peercron-run"}
    found = {role: [each.pid for each in below_guardian(node, name)] for role, name in names.items()}
    found["guardian"] = [node.supervisor.guardian_pid]
    assert all(found.values())
    pids = [pid for role in victims.split() for pid in found[role]]
    for signum in (signal.SIGSTOP, signal.SIGKILL):
        for pid in reversed(pids):
            os.kill(pid, signum)
    result = await ended(node, podman, key, inside)
    assert result.outcome is (AttemptState.FAILED if victims in ("client", "runner") else AttemptState.LOST)
    assert result.exit_code is None
    assert "may" not in result.reason


async def test_the_guardian_ends_the_container_of_a_shepherd_that_hangs(node, podman):
    key, inside = await endless(node, kill_grace_ms=0)
    shepherds = below_guardian(node, "peercron-run")
    os.kill(shepherds[0].pid, signal.SIGSTOP)
    node.supervisor.stop(*key, "no longer needed")
    await until(lambda: all(map(is_dead, inside)))
    send_signal_to_all(shepherds, signal.SIGCONT)
    assert (await ended(node, podman, key, inside)).outcome is AttemptState.CANCELLED


async def test_a_cancel_at_any_moment_of_the_start_leaves_nothing(node, podman):
    word = word_of(node)
    for step in range(20):
        key = node.launch(node.task(f"sleep 100; : {word}"), kill_grace_ms=0)
        await asyncio.sleep(step * 0.05)
        node.supervisor.stop(*key, "no longer needed")
        result = await node.result(key, 60)
        assert (result.outcome, result.reason) == (AttemptState.CANCELLED, "no longer needed")
        assert (processes_with(word), podman.containers()) == ([], [])


@pytest.mark.timeout(180)
@pytest.mark.parametrize("engine", [Engine.DOCKER], indirect=True)
async def test_a_daemon_that_hangs_is_reported_and_asked_again(node, podman):
    key, inside = await endless(node, kill_grace_ms=0)
    podman.service.send_signal(signal.SIGSTOP)
    try:
        node.supervisor.stop(*key, "no longer needed")
        result = await node.result(key, 60)
    finally:
        podman.service.send_signal(signal.SIGCONT)
    assert result.reason.startswith("no longer needed; container peercron-job-1-")
    assert result.reason.endswith(" may still run: docker did not remove it: no answer in time")
    await until(lambda: not has_container_file(node), 60)
    assert all(map(is_dead, inside))


def has_container_file(node):
    """Unlike `Path.glob` of Python 3.11, `os.walk` allows a folder to vanish meanwhile."""
    return any(name.endswith(".container") for _, _, names in os.walk(node.data_dir) for name in names)


async def restart(node):
    """Disconnect from the guardian without a word, as a killed node does, and start another supervisor."""
    await node.supervisor._commands.guardian.detach()
    node.supervisor = node.new_supervisor()
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)


async def test_a_restarted_node_adopts_a_container_with_a_lost_after(node, podman):
    key, inside = await endless(node, trap="'echo bye; exit 0'")
    node.supervisor.extend(*key, 60.0)
    await restart(node)
    assert node.supervisor.held() == {key}
    assert len(podman.containers()) == 1
    node.supervisor.stop(*key, "no longer needed")
    assert (await ended(node, podman, key, inside)).output_tail == "bye\n"


async def test_a_restarted_node_finds_the_other_containers_gone(node, podman):
    _, inside = await endless(node, kill_grace_ms=500)
    await restart(node)
    assert all(map(is_dead, inside))
    assert (node.supervisor.held(), podman.containers()) == (set(), [])


async def test_the_runner_removes_its_container_when_it_is_the_only_survivor(node, podman):
    _, inside = await endless(node)
    guardian, (shepherd,) = node.supervisor.guardian_pid, below_guardian(node, "peercron-run")
    os.kill(guardian, signal.SIGSTOP)
    await node.supervisor._commands.guardian.detach()
    os.kill(shepherd.pid, signal.SIGKILL)
    os.kill(guardian, signal.SIGKILL)
    node.supervisor = node.new_supervisor()
    await until(lambda: not has_container_file(node), 60)
    assert all(map(is_dead, inside))


@pytest.fixture
def registry():
    """A port that accepts connections and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        yield server


async def test_an_image_is_pulled_only_as_the_job_says_and_a_cancel_ends_the_pull(node, podman, registry):
    image = f"127.0.0.1:{registry.getsockname()[1]}/busybox:1"
    podman.call("tag", IMAGE, image)
    assert (await node.run(node.task("true", image=image, pull=Pull.MISSING))).outcome is AttemptState.SUCCEEDED
    key = node.launch(node.task("true", image=image, pull=Pull.ALWAYS), kill_grace_ms=100_000)
    connection, _ = await asyncio.wait_for(asyncio.get_running_loop().sock_accept(registry), 30)
    with connection:
        node.supervisor.stop(*key, "no longer needed")
        assert (await node.result(key)).outcome is AttemptState.CANCELLED


@pytest.mark.parametrize("engine", [Engine.DOCKER], indirect=True)
async def test_a_daemon_that_is_down_fails_the_attempt(start_node, podman, engine, tmp_path):
    with socket.socket(socket.AF_UNIX) as closed:
        closed.bind(str(podman.folder / "closed.sock"))
    node = await start_node(podman.variables | {"DOCKER_HOST": f"unix://{podman.folder}/closed.sock"})
    result = await node.run(task("true", engine=engine))
    assert (result.outcome, result.exit_code) == (AttemptState.FAILED, None)
    assert result.reason.startswith("docker cannot pull the image: ")
    assert "closed.sock" in result.reason


@pytest.mark.parametrize("engine", [Engine.PODMAN], indirect=True)
async def test_a_container_of_podman_is_killed_although_the_engine_hangs(start_node, podman, engine, tmp_path):
    client = tmp_path / "podman"
    client.write_text(f'#!/bin/sh\nwhile [ -e "{tmp_path}/hold" ]; do sleep 0.05; done\nexec "{podman.program}" "$@"\n')
    client.chmod(0o755)
    node = await start_node(podman.variables | {"PATH": f"{tmp_path}:{podman.variables['PATH']}"})
    node.task = functools.partial(task, engine=engine, pull=Pull.NEVER, mounts=(f"{tmp_path}:/work",))
    key, inside = await endless(node)
    (tmp_path / "hold").touch()
    node.lease(0.0, 0.4)
    await until(lambda: all(map(is_dead, inside)))
    (tmp_path / "hold").unlink()
    assert (await ended(node, podman, key, inside)).reason == "the node's lease ended"
