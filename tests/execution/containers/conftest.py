"""Real engines whose storage, configuration and socket are in a temporary folder."""

from __future__ import annotations

import json
import math
import os
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

import pytest

from peercron.core.model.task_kinds import CommandTask, Container
from peercron.execution.host_processes import descendants, name_of, process_table
from tests.execution.conftest import Harness

IMAGE = "localhost/busybox"


def task(script, *, env=(), memory=0, **container):
    fields = {"image": IMAGE, "command": ("sh", "-c", script), "network": "none"} | container
    return CommandTask(env=env, memory_max_bytes=memory, container=Container(**fields))


def processes_with(text):
    """Return the living processes of the host that have this text in their command line."""
    found = []
    for process in process_table().values():
        try:
            if process.alive and text.encode() in Path(f"/proc/{process.pid}/cmdline").read_bytes():
                found.append(process)
        except OSError:
            continue
    return found


def below_guardian(node, name):
    return [process for process in descendants(node.supervisor.guardian_pid) if name_of(process) == name]


class Podman:
    """podman with its own storage, and its API service as a stand-in for the daemon of docker."""

    def __init__(self, folder, program):
        self.folder, self.program, self.socket = folder, program, folder / "api.sock"
        config = folder / ".config/containers"
        config.mkdir(parents=True)
        # No test can pull from a registry on another host.
        accept = [{"type": "insecureAcceptAnything"}]
        transports = {"tarball": {"": accept}, "docker": {"127.0.0.1": accept}}
        (config / "policy.json").write_text(json.dumps({"default": [{"type": "reject"}], "transports": transports}))
        (config / "storage.conf").write_text(
            f'[storage]\ndriver = "vfs"\ngraphroot = "{folder}/root"\nrunroot = "{folder}/run"\n'
        )
        # By default podman raises these limits, which fails for a root without CAP_SYS_RESOURCE.
        limits = ["nofile=1024:1024", "nproc=4096:4096"]
        # crun does not support hosts with control groups of both versions.
        runtime = "runc" if shutil.which("runc") else "crun"
        (config / "containers.conf").write_text(
            f"[containers]\ndefault_ulimits = {json.dumps(limits)}\n"
            f'[engine]\nruntime = "{runtime}"\ntmp_dir = "{folder}/tmp"\nlock_type = "file"\nevents_logger = "file"\n'
            f'[network]\nnetwork_config_dir = "{folder}/networks"\n'
        )
        (folder / ".docker").mkdir()
        (folder / ".docker/config.json").write_text("{}")  # podman 4.3 pulls nothing if DOCKER_CONFIG lacks this file
        self.variables = {
            "HOME": str(folder),
            "CONTAINERS_STORAGE_CONF": str(config / "storage.conf"),
            "CONTAINERS_CONF": str(config / "containers.conf"),  # podman 4.3 ignores CONTAINERS_CONF_OVERRIDE
            "DOCKER_HOST": f"unix://{self.socket}",
            "DOCKER_CONFIG": str(folder / ".docker"),
            "PATH": f"{Path(program).parent}:{os.environ['PATH']}",
        }

    def call(self, *arguments):
        argv = [self.program, "--log-level=error", *arguments]
        return subprocess.run(argv, env=self.variables, check=True, capture_output=True, text=True, timeout=60).stdout

    def containers(self):
        return self.call("ps", "--all", "--format={{.Names}}").split()

    def import_image(self, busybox):
        with tarfile.open(self.folder / "image.tar", "w") as image:
            image.add(os.path.realpath(busybox), "bin/busybox")
            for name in ("sh", "sleep", "cat", "id", "touch"):
                link = tarfile.TarInfo(f"bin/{name}")
                link.type, link.linkname = tarfile.SYMTYPE, "busybox"
                image.addfile(link)
        self.call("import", str(self.folder / "image.tar"), IMAGE)


@pytest.fixture(scope="session")
def podman():
    program, busybox = shutil.which("podman"), shutil.which("busybox")
    if os.getuid() or not program or not busybox:
        pytest.skip("needs root, podman and busybox-static")
    with tempfile.TemporaryDirectory(prefix="engine-") as folder:  # the path of a socket must be short
        engine = Podman(Path(folder), program)
        engine.import_image(busybox)
        argv = [program, "--log-level=error", "system", "service", "--time=0", engine.variables["DOCKER_HOST"]]
        with subprocess.Popen(argv, env=engine.variables, cwd=folder, stderr=subprocess.DEVNULL) as engine.service:
            try:
                yield engine
            finally:
                engine.service.terminate()
                engine.call("rm", "--all", "--force", "--time=0")


@pytest.fixture
async def start_node(tmp_path, monkeypatch):
    """Return a function that starts a supervisor whose guardian has these variables."""
    started = []

    async def start(variables):
        for name in [name for name in os.environ if name.startswith(("DOCKER_", "CONTAINER"))]:
            monkeypatch.delenv(name)
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        started.append(node := Harness(tmp_path))
        await node.supervisor.start()
        node.supervisor.set_lease(math.inf, math.inf)
        return node

    yield start
    for node in started:
        await node.close()
