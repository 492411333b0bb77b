"""Starts nodes as forks of a process that has imported peercron already.

A new Python process needs most of a second of processor time to import a node's modules, and the tests start hundreds
of nodes. Instead, each test process starts one child, which imports the modules once. Every node is a fork of that
child, and then runs the command line as `python -m peercron` does. Each earlier release gets such a child of its own.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import json
import os
import resource
import runpy
import select
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from functools import cache
from pathlib import Path

from tests.e2e.netns import in_namespace

REQUEST_BYTES_MAX = 1 << 18
#: Length of a process id or an exit code in the pipe.
NUMBER_BYTES = 4
POLL_S = 0.01
#: A launcher outlasts the test that starts it, so it must not get the folder or the variables of that test.
ROOT = Path(__file__).parents[2]
ENVIRONMENT_BEFORE_TESTS = dict(os.environ)
#: Starts the launcher of a release, whose nodes must not find the modules of the repository.
FOR_RELEASE = (
    f"import sys; sys.path.append({str(ROOT)!r}); import tests.e2e.node_launcher as launcher;"
    "sys.path.pop(); launcher.main(is_release=True)"
)


class ForkedNode:
    """A forked node, with the methods of subprocess.Popen that the tests use."""

    def __init__(self, args: Sequence[str], results: int) -> None:
        self.args = args
        self.returncode: int | None = None
        self._results = results
        self._lock = threading.Lock()
        self.pid = self._read()

    def _read(self) -> int:
        number = os.read(self._results, NUMBER_BYTES)
        assert len(number) == NUMBER_BYTES, "the launcher has ended"
        return int.from_bytes(number, signed=True)

    def poll(self) -> int | None:
        """Return the exit code, or None while the node runs."""
        with self._lock:
            if self.returncode is None:
                poller = select.poll()
                poller.register(self._results, select.POLLIN)
                if poller.poll(0):
                    self.returncode = self._read()
                    os.close(self._results)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        """Return the exit code. Raises subprocess.TimeoutExpired if the node still runs after `timeout` seconds."""
        began_s = time.monotonic()
        while (code := self.poll()) is None:
            if timeout is not None and time.monotonic() - began_s > timeout:
                raise subprocess.TimeoutExpired(self.args, timeout)
            time.sleep(POLL_S)
        return code

    def send_signal(self, number: signal.Signals) -> None:
        if self.poll() is None:
            with contextlib.suppress(ProcessLookupError):  # the process has just ended
                os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def fork_node(
    args: Sequence[str],
    output: int,
    namespace: str = "",
    *,
    release: Sequence[str] = (),
    open_files_max: int = 0,
    environ: dict[str, str] | None = None,
) -> ForkedNode:
    """Run `python -m ARGS` with this process's environment. File descriptor `output` gets its stdout and stderr.

    `release` has the variables with which Python imports a release, as NAME=VALUE.
    """
    environment = {**os.environ, **(environ or {})} | dict(variable.split("=", 1) for variable in release)
    request = {"args": args, "environment": environment, "folder": os.getcwd(), "namespace": namespace}
    request["open_files_max"] = open_files_max
    results, theirs = os.pipe()
    try:
        socket.send_fds(_launcher(*release), [json.dumps(request).encode()], [output, theirs])
    finally:
        os.close(theirs)
    return ForkedNode(args, results)


@cache
def _launcher(*release: str) -> socket.socket:
    """Start the launcher and return the socket that takes the requests. The launcher ends when this process ends."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    program = ("-c", FOR_RELEASE) if release else ("-m", "tests.e2e.node_launcher")
    command = ["env", *release, sys.executable, *program, str(theirs.fileno())]
    process = subprocess.Popen(
        command,
        cwd=ROOT,
        env=ENVIRONMENT_BEFORE_TESTS,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        pass_fds=[theirs.fileno()],
    )
    theirs.close()

    def close() -> None:
        ours.close()
        process.wait()

    atexit.register(close)
    return ours


def _serve(requests: socket.socket) -> tuple[str, str]:
    """Fork a node for each request. Returns only in the forked node, with its module and its network namespace."""
    while True:
        content, files, _, _ = socket.recv_fds(requests, REQUEST_BYTES_MAX, 2)
        with contextlib.suppress(ChildProcessError):
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
        if not content:
            sys.exit()
        output, results = files
        if not os.fork():
            break
        os.close(output)
        os.close(results)
    requests.close()
    if node := os.fork():
        _report(node, results)
    os.close(results)
    for standard in (1, 2):
        os.dup2(output, standard)
    os.close(output)
    request = json.loads(content)
    os.environ.clear()
    os.environ.update(request["environment"])
    os.chdir(request["folder"])
    if most := request["open_files_max"]:
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    module, *arguments = request["args"]
    sys.argv = ["peercron", *arguments]
    return module, request["namespace"]


def _report(node: int, results: int) -> None:
    """Write the process id of the node, wait for its end, write its exit code, and end this process."""
    os.write(results, node.to_bytes(NUMBER_BYTES))
    code = os.waitstatus_to_exitcode(os.waitpid(node, 0)[1])
    with contextlib.suppress(BrokenPipeError):  # the tests have ended
        os.write(results, code.to_bytes(NUMBER_BYTES, signed=True))
    os._exit(0)


def _prepare() -> None:
    """Do once what each fork would do again: import the modules of a node, and compile patterns and types."""
    from aiohttp import web

    import peercron.cli.cluster.run_node
    import peercron.daemon.run
    import peercron.daemon.run_worker  # noqa: F401
    from peercron.formats.wire.snapshot_parts_reader import Staging
    from peercron.http_api.app import ROUTES

    for route in ROUTES:
        web.UrlDispatcher().add_resource(route.endpoint.path)
    Staging()


def main(*, is_release: bool = False) -> None:
    gc.disable()
    if is_release:
        import peercron.daemon.run  # noqa: F401 - the other modules have moved between releases
    else:
        _prepare()
    gc.freeze()  # a collection in a fork would copy each page that it looks at
    gc.enable()
    module, namespace = _serve(socket.socket(fileno=int(sys.argv[1])))
    with in_namespace(namespace) if namespace else contextlib.nullcontext():
        runpy.run_module(module, run_name="__main__")


if __name__ == "__main__":
    main()
