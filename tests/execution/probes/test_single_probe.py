"""Probes against real files, processes, commands and sockets of this machine."""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import ssl
import sys
from pathlib import Path

import pytest
import trustme
from aiohttp import web

from peercron.core.model.health_checks import CommandProbe, EndpointProbe, Probe, ProcessProbe, UrlProbe
from peercron.execution.probes import command
from peercron.execution.probes.command import run_command
from peercron.execution.probes.single_probe import Prober, Result, _pid_file
from tests.local_server import serving
from tests.polling import until
from tests.reserved_ports import free_port

pytestmark = pytest.mark.usefixtures("idle_time")

ALIVE_S = 10.0


async def look(probe: Probe, host: str = "127.0.0.1", timeout_s: float = ALIVE_S) -> Result:
    prober = Prober()
    try:
        return await prober.look(probe, host, timeout_s)
    finally:
        await prober.close()


async def test_a_process_is_found_by_its_pid_file(tmp_path: Path) -> None:
    pid_file = tmp_path / "x.pid"
    pid_file.write_text(f"{os.getpid()}\n")
    assert await look(ProcessProbe(str(pid_file))) == Result(True, f"process {os.getpid()} of {pid_file} is alive")


@pytest.mark.parametrize(
    ("content", "expected"), [("", "contains no process id"), ("x", "contains no"), ("999999999", "is not alive")]
)
async def test_a_pid_file_without_a_living_process_fails(tmp_path: Path, content: str, expected: str) -> None:
    pid_file = tmp_path / "x.pid"
    pid_file.write_text(content)
    well, detail, *_ = await look(ProcessProbe(str(pid_file)))
    assert not well
    assert expected in detail


async def test_a_missing_pid_file_fails(tmp_path: Path) -> None:
    well, detail, *_ = await look(ProcessProbe(str(tmp_path / "none")))
    assert not well
    assert "No such file" in detail


@pytest.mark.processes
async def test_a_zombie_does_not_count_as_a_process(tmp_path: Path) -> None:
    child = os.fork()
    if child == 0:
        os._exit(0)
    os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)  # noqa: ASYNC222 - the process ends at once
    pid_file = tmp_path / "x.pid"
    pid_file.write_text(str(child))
    well, _, *_ = await look(ProcessProbe(str(pid_file)))
    os.waitpid(child, 0)  # noqa: ASYNC222 - the process has ended
    assert not well


@pytest.mark.processes
async def test_a_process_is_found_by_its_name(tmp_path: Path) -> None:
    """The probe finds the process even if the kernel has truncated its name."""
    name = f"pc{os.getpid()}-a-rather-long-name"
    program = tmp_path / name
    program.symlink_to("/bin/sleep")
    assert not (await look(ProcessProbe(name=name))).well
    process = await asyncio.create_subprocess_exec(str(program), "60")
    try:
        # The kernel reports the start of a program a moment before it sets the name and the arguments of the process.
        for _ in range(1_000):
            well, detail, *_ = await look(ProcessProbe(name=name))
            if well and Path(f"/proc/{process.pid}/cmdline").read_bytes():  # noqa: ASYNC240
                break
        assert well
        assert str(process.pid) in detail
        assert (await look(ProcessProbe(name=name[:15]))).well, "the name that `ps` shows"
        assert not (await look(ProcessProbe(name=f"{name}-2"))).well, "another program with the same first 15 bytes"
    finally:
        process.kill()
        await process.wait()
    assert await look(ProcessProbe(name=name)) == Result(False, f"no process has the name {name}")


@pytest.mark.processes
@pytest.mark.parametrize(
    ("script", "result"),
    [
        ("true", Result(True, "exit code 0")),
        ("echo fine; echo really fine", Result(True, "exit code 0: really fine")),
        ("echo no >&2; exit 3", Result(False, "exit code 3: no")),
        ("kill -9 $$", Result(False, "exit code -9")),
    ],
)
async def test_a_command_is_judged_by_its_exit_code(script: str, result: Result) -> None:
    assert await look(CommandProbe(("/bin/sh", "-c", script))) == result


@pytest.mark.processes
async def test_a_missing_command_fails() -> None:
    assert not (await look(CommandProbe(("/no/such/program",)))).well


@pytest.mark.processes
async def test_a_command_that_takes_too_long_is_killed_with_its_children(tmp_path: Path) -> None:
    pid_file = tmp_path / "child"
    script = f"sleep 600 & echo $! > {pid_file}; wait"
    looking = asyncio.create_task(look(CommandProbe(("/bin/sh", "-c", script)), timeout_s=1.0))
    assert await looking == Result(False, "no answer within 1 s")
    await until(lambda: not _pid_file(str(pid_file)).well)


@pytest.mark.processes
async def test_a_command_that_the_node_may_not_kill_has_not_answered(monkeypatch: pytest.MonkeyPatch) -> None:
    """Killing a command like `sudo`, which runs as another user, fails. The error must not hide the timeout."""
    kill = os.killpg

    def refuse(group: int, signum: int) -> None:
        kill(group, signum)
        raise PermissionError(errno.EPERM, os.strerror(errno.EPERM))

    monkeypatch.setattr(os, "killpg", refuse)
    assert await look(CommandProbe(("sleep", "60")), timeout_s=0.1) == Result(False, "no answer within 0.1 s")


async def test_a_probe_that_is_cancelled_at_its_start_leaves_no_file_open() -> None:
    before = os.listdir("/proc/self/fd")
    probing = asyncio.create_task(run_command(("true",)))
    await asyncio.sleep(0)
    probing.cancel()
    await asyncio.wait([probing])
    await asyncio.sleep(0)  # let the event loop close the read end of the command's output pipe
    assert os.listdir("/proc/self/fd") == before


@pytest.mark.processes
async def test_a_child_that_keeps_the_output_open_does_not_delay_the_result(tmp_path: Path) -> None:
    pid_file = tmp_path / "child"
    result = await look(CommandProbe(("/bin/sh", "-c", f"sleep 600 & echo $! > {pid_file}; echo done")))
    os.kill(int(pid_file.read_text()), signal.SIGKILL)
    assert result == Result(True, "exit code 0: done")


@pytest.mark.processes
async def test_a_command_does_not_get_the_settings_of_the_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PEERCRON_SECRET_FILE", "/etc/secret")
    assert await look(CommandProbe(("/bin/sh", "-c", "env | grep -c PEERCRON"))) == Result(False, "exit code 1: 0")


@pytest.mark.processes
async def test_a_large_output_does_not_block_the_command() -> None:
    script = f'{sys.executable} -c \'print("x" * 10**6); print("last")\''
    assert await look(CommandProbe(("/bin/sh", "-c", script))) == Result(True, "exit code 0: last")
    script = "echo 'error: no lease'; echo bye; exit 2"
    assert await look(CommandProbe(("/bin/sh", "-c", script))) == Result(False, "exit code 2: error: no lease")


async def serve(status: int, port: int, tls: ssl.SSLContext | None = None) -> web.AppRunner:
    async def answer(_: web.Request) -> web.Response:
        location = {"Location": "/"} if status == 302 else {}
        return web.Response(status=status, headers={"Content-Security-Policy": "x" * 20_000} | location)

    app = web.Application()
    app.router.add_get("/health", answer)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", port, ssl_context=tls).start()
    return runner


@pytest.mark.parametrize(
    ("status", "expected", "result"),
    [
        (200, (), Result(True, "HTTP 200 OK")),
        (204, (), Result(True, "HTTP 204 No Content")),
        (302, (), Result(False, "HTTP 302 Found")),
        (500, (), Result(False, "HTTP 500 Internal Server Error")),
        (500, (500,), Result(True, "HTTP 500 Internal Server Error")),
        (200, (204,), Result(False, "HTTP 200 OK")),
    ],
)
async def test_a_response_is_judged_by_its_status(status: int, expected: tuple[int, ...], result: Result) -> None:
    port = free_port()
    runner = await serve(status, port)
    assert await look(UrlProbe(f"http://127.0.0.1:{port}/health", expected)) == result
    await runner.cleanup()


async def test_a_status_line_that_is_not_utf_8_is_valid_text_in_the_result() -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 500 Fehler f\xfcr\r\nContent-Length: 0\r\n\r\n")

    async with serving(answer) as address:
        assert await look(UrlProbe(f"http://{address}/")) == Result(False, r"HTTP 500 Fehler f\udcfcr")


async def test_a_check_trusts_the_authorities_in_its_own_file(tmp_path: Path) -> None:
    authority, context = trustme.CA(), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    port = free_port()
    runner = await serve(200, port, context)
    url, ca = f"https://127.0.0.1:{port}/health", str(tmp_path / "ca.pem")
    assert "certificate verify failed" in (await look(UrlProbe(url))).detail
    assert (await look(UrlProbe(url, ca=ca))).well
    assert "cannot read the certificates in /nowhere" in (await look(UrlProbe(url, ca="/nowhere"))).detail
    await runner.cleanup()


async def test_a_closed_port_fails() -> None:
    assert not (await look(UrlProbe(f"http://127.0.0.1:{free_port()}/"))).well
    assert not (await look(EndpointProbe("", free_port()))).well


async def test_an_endpoint_that_accepts_connections_succeeds() -> None:
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    assert await look(EndpointProbe("", port)) == Result(True, f"127.0.0.1 port {port} accepts connections")
    assert (await look(EndpointProbe("127.0.0.1", port), host="nowhere.invalid")).well
    server.close()
    await server.wait_closed()


async def test_a_server_that_never_answers_times_out() -> None:
    writers: list[asyncio.StreamWriter] = []
    server = await asyncio.start_server(lambda _, writer: writers.append(writer), "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    assert await look(UrlProbe(f"http://127.0.0.1:{port}/"), timeout_s=0.2) == Result(False, "no answer within 0.2 s")
    for writer in writers:
        writer.close()
    server.close()


@pytest.mark.processes
async def test_a_command_gets_the_limit_of_open_files_with_which_the_node_was_started(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(command, "SOFT_AT_START", 300)
    command._usual_file_limit.cache_clear()
    assert (await look(CommandProbe(("sh", "-c", "ulimit -Sn; exit 1")))).detail.endswith("300")
    command._usual_file_limit.cache_clear()
