"""peercron node: runs a node. Its options come from the table of settings in peercron.system.config."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from dataclasses import replace
from importlib import import_module
from typing import Any

import click

from peercron.cli.options import PATH
from peercron.system.config.fields import CONFIG_VARIABLE, FIELDS, Field, Kind
from peercron.system.host.parent_process import end_with_parent, wait_for_parent
from peercron.system.host.systems import require_linux

Command = Callable[..., Any]


def setting_options(fields: tuple[Field, ...], file_name: str) -> Callable[[Command], Command]:
    """Return a decorator that adds an option for every setting, and --config.

    Click does not check the values, because `load` checks them and reports all errors at once.
    """

    def decorate(command: Command) -> Command:
        for spec in reversed(fields):
            command = _option(spec)(command)
        text = f"Settings file ({file_name}).  [env var: {CONFIG_VARIABLE}]"
        return click.option("--config", type=PATH, metavar="FILE", help=text)(command)

    return decorate


def node_options(command: Command) -> Command:
    return setting_options(FIELDS, "node.toml")(command)


def _option(spec: Field) -> Callable[[Command], Command]:
    default = f"; default: {spec.default}" if spec.default else ""
    choices = f"  [{'|'.join(spec.choices)}{default}]" if spec.choices else ""
    text = f"{spec.help}{choices}  [env var: {spec.variable}]"
    if spec.kind is Kind.SWITCH:
        return click.option(spec.flag, spec.key, is_flag=True, default=None, help=text)
    repeated = spec.kind in (Kind.LIST, Kind.TABLE)
    value_type = PATH if spec.form in ("FILE", "DIR") else None
    return click.option(spec.flag, spec.key, type=value_type, metavar=spec.form, multiple=repeated, help=text)


@click.command(
    epilog="""\b
Examples:
  peercron node --peers a,b,c --secret-file /etc/peercron/secret
  peercron node --join a --self d --secret-file /etc/peercron/secret
  peercron node --config /etc/peercron/node.toml

A flag overrides the environment, and the environment overrides the file. `peercron config show --origin` shows where
each value comes from.""",
)
@node_options
def node(**flags: Any) -> int:
    """Run a node in the foreground until SIGTERM or Ctrl-C.

    To start a cluster, run the same command on every host. SIGUSR2 stops the node for a restart: its runs go on, and
    the next start takes them over.
    """
    require_linux("peercron node", "use peercron.Node in a program, which starts a scheduler for development")
    has_parent = end_with_parent(os.environ)
    # A closed terminal must not end a node, not even one that is still starting.
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    # Other commands must never load the node's modules. So the import contract `cli` in pyproject.toml forbids an
    # `import` statement here, and this command uses `import_module` instead.
    source = import_module("peercron.system.config.settings").settings_source(flags, os.environ)

    def read(assumed: str = "") -> Any:
        return replace(source(assumed), has_parent=has_parent)

    with import_module("peercron.system.config.own_service").files_may_come_late(FIELDS):
        settings = read()
    with import_module("peercron.daemon.python_gc").few_collections():
        if settings.seed is not None:
            import_module("peercron.daemon.seed").check_seed(settings.seed, settings.data_dir)
        import_module("peercron.system.telemetry.logging_setup").configure(settings)
        import_module("peercron.daemon.node_imports").import_node()
    run_node = import_module("peercron.daemon.run").run_node
    wait_for_parent(os.environ)
    code: int = import_module("peercron.daemon.long_turns").run_watched(run_node(settings, read))
    return code
