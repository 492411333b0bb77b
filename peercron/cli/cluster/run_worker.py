"""peercron worker: runs a worker. Its options come from the table of settings in peercron.system.config."""

from __future__ import annotations

import os
import signal
from dataclasses import replace
from importlib import import_module
from typing import Any

import click

from peercron.cli.cluster.run_node import setting_options
from peercron.cli.options import options_of
from peercron.system.config.fields import WORKER_FIELDS
from peercron.system.host.parent_process import end_with_parent, wait_for_parent
from peercron.system.host.systems import require_linux


@click.command(
    epilog="""\b
Examples:
  peercron worker --addr https://a:8400,https://b:8400 --token-file web.token
  peercron worker --config /etc/peercron/worker.toml

A flag overrides the environment, and the environment overrides the file.""",
)
@setting_options(WORKER_FIELDS, "worker.toml")
def worker(**flags: Any) -> int:
    """Run a worker in the foreground until SIGTERM or Ctrl-C.

    A worker runs the jobs that name its group in `workers`. It has no vote, and opens no port. SIGUSR2 stops it for a
    restart: its runs go on, and the next start takes them over.
    """
    require_linux("a worker")
    has_parent = end_with_parent(os.environ)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # a closed terminal must not end a worker that is still starting
    before = options_of()  # these three may also stand before the command's name
    for key, value in (("addr", before.given_addresses), ("token_file", before.token_file), ("cacert", before.cacert)):
        if flags[key] in (None, ()):
            flags[key] = value
    # Other commands must never load the worker's modules; see the import contract `cli` in pyproject.toml.
    with import_module("peercron.system.config.own_service").files_may_come_late(WORKER_FIELDS):
        settings = import_module("peercron.system.config.worker_settings").load_worker(flags, os.environ)
    import_module("peercron.system.telemetry.logging_setup").configure(settings)
    run_worker = import_module("peercron.daemon.run_worker").run_worker
    wait_for_parent(os.environ)
    code: int = import_module("asyncio").run(run_worker(replace(settings, has_parent=has_parent)))
    return code
