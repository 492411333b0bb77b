"""Entry point of the guardian process."""

from __future__ import annotations

import contextlib
import gc
import json
import os
import signal
import socket
import sys
import traceback

from peercron.execution import cgroups, death_signal
from peercron.execution.attempt_records import boot_id, write_lock_holder
from peercron.execution.cpu_time_slice import SHORT_NS, set_time_slice
from peercron.execution.flow_result_files import remove_left_files
from peercron.execution.guardian import protocol as guardian_protocol
from peercron.execution.guardian.guardian import Guardian
from peercron.execution.lease import SharedLease
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.scripts import settle_left_folders
from peercron.execution.shepherd.spawn import prepare_spawns
from peercron.system import linux
from peercron.system.host.job_users import socket_of_service
from peercron.system.host.references import NODE_CREDENTIALS


def main(data_dir: str, node: int, lock: int, open_files: int, options: str = "{}") -> None:
    """Run the guardian until it ends.

    `node` and `lock` are descriptors that the node passed on: the socket to the node, and the guardian's lock file.
    `open_files` is the soft limit of open files for commands. 0: commands inherit the limit of the guardian.
    `options` is the JSON of `guardian_protocol.Options`.
    """
    given: guardian_protocol.Options = json.loads(options)
    folder = given.get("folder", data_dir)
    if "credentials" in given:
        with open(given["credentials"], "rb") as file:
            NODE_CREDENTIALS.update(json.load(file))
    for descriptor in (node, lock):
        os.set_inheritable(descriptor, False)
    for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(signum, signal.SIG_IGN)
    os.chdir("/")
    linux.become_subreaper()
    linux.set_name("peercron-guard")
    oom_score = linux.set_oom_score("-900")  # when memory runs out, the kernel must kill the job, not the guardian
    write_lock_holder(lock)
    context = GuardianContext(
        records=f"{folder}/attempts",
        outputs=f"{data_dir}/output",
        boot_id=boot_id(),
        lock=lock,
        lease=SharedLease(),
        oom_score=oom_score,
        cgroups=cgroups.prepare_parent(),
        open_files=open_files,
        death_signals=death_signal.is_supported(),
        keepers=socket_of_service(os.environ),
    )
    with contextlib.suppress(OSError):
        remove_left_files(context.records)
    settle_left_folders(context.records)
    prepare_spawns()
    channel = socket.socket(fileno=node)
    linux.lock_memory()
    set_time_slice(SHORT_NS)
    # A forked shepherd shares the guardian's memory until one of them writes to it. Garbage collection writes to all
    # objects that are not frozen. So freeze them, to keep their memory shared.
    gc.collect()
    gc.freeze()
    try:
        guardian = Guardian(channel, context, folder if given.get("outlives_node") else "")
        # A TERM for all processes of the node's unit or container must leave the order of the shutdown to the node.
        has_own_unit = "credentials" in given
        signal.signal(signal.SIGTERM, lambda *_: guardian.terminate(even_with_node=has_own_unit))
        guardian.run()
    except Exception:  # noqa: BLE001 - whatever it was, the node should log it
        with contextlib.suppress(OSError):
            channel.send(guardian_protocol.encode({"is": "log", "text": f"internal error: {traceback.format_exc()}"}))
        sys.exit(1)
