"""Tells people what an installation would write, what comes next, and what the service waits for."""

from __future__ import annotations

import os
import re
import shlex
from typing import Final

import click

from peercron.cli.output import print_line
from peercron.cli.service.changes import differs, failure
from peercron.cli.service.env_files import read_variables, with_variables
from peercron.cli.service.given_settings import OPTIONS
from peercron.cli.service.host import Host
from peercron.cli.service.plans import SECRET, SECRET_VARIABLES, Plan
from peercron.cli.service.unit_files import CREDENTIALS, MEMBER, WORKER, Service
from peercron.errors import PeercronError
from peercron.system.config.settings import Settings
from peercron.system.net.address import is_loopback, is_unspecified, split_address
from peercron.system.text.control_characters import printable

#: The line for the other hosts repeats these settings, because all nodes should agree on them.
SHARED_KEYS: Final = ("peers", "expect", "cluster", "profile", "durability", "remove_dead_after", "dashboard_url")
#: A worker reports to systemd every five seconds.
WORKER_CHECKS_MAX: Final = 24
WORKER_CHECK_S: Final = 0.5


def print_files(host: Host, plan: Plan) -> None:
    """Print the files that would change, without secrets."""
    changed = [file for file in plan.files if differs(host, file)]
    for file in changed:
        if file.content is None:
            click.echo(f"==> {file.path} (removed)\n")
            continue
        text = "(not shown)\n" if file.path in CREDENTIALS.values() else file.content.decode()
        if file.path == plan.service.env_file:
            # People add variables for their jobs and comments, and these may have passwords too.
            shown = {spec.variable for spec in plan.service.fields} - SECRET_VARIABLES
            values = read_variables(text)
            text = with_variables("", {name: values[name] if name in shown else "(not shown)" for name in values})
        click.echo(printable(f"==> {file.path} (mode {file.mode:04o})\n{text}", keep="\n"))
    if not changed:
        print_line("nothing would change")


def print_line_for_others(host: Host, settings: Settings) -> None:
    """Print how the other founders get the secret that this host has made."""
    others = [split_address(peer)[0] for peer in settings.peers if peer != settings.self_address]
    print_line(f"made the secret of a new cluster: {SECRET}")
    if not others:
        return
    values = read_variables(host.read_text(MEMBER.env_file))
    shared = [spec for key in SHARED_KEYS if values.get((spec := OPTIONS[key]).variable)]
    words = [word for spec in shared for word in (spec.flag, values[spec.variable])]
    if settings.tls_cert:
        words += ["--tls-cert", "FILE", "--tls-key", "FILE", *["--tls-ca", "FILE"] * bool(settings.tls_ca)]
    elif not settings.uses_tls:
        words += ["--tls", "off"]
    program = "peercron" if os.path.exists(host.path("/usr/bin/peercron")) else f"{host.scripts}/peercron"
    line = shlex.join(["sudo", program, "service", "install", *words, "--secret-file", "-"])
    click.echo(f"\nRun this on {'the other hosts' if settings.expect else ', '.join(others)}:\n\n  {line}\n")
    click.echo(f"It asks for the secret, or reads it from a pipe. Show it here with:\n\n  sudo cat {SECRET}\n")
    click.echo("If another host has made a secret already, run that line here instead, with its secret.\n")


def print_state(host: Host, plan: Plan) -> None:
    """Print whether the service has its cluster. Raises PeercronError if it has ended."""
    if not isinstance(plan.settings, Settings):
        _print_worker_state(host)
        return
    settings, status = plan.settings, _status(host, MEMBER)
    _require_addresses(host, settings)
    if ", leader " in status:
        print_line(f"the node runs: {status}")
        print_line("see the cluster with: sudo peercron status")
        return
    others = [peer for peer in settings.join or settings.peers if peer != settings.self_address]
    running = [peer for peer in others if host.is_listening(peer)]
    if absent := [peer for peer in others if peer not in running]:
        print_line(f"the node runs, and waits for its cluster: no answer yet from {', '.join(absent)}")
    else:
        print_line("the node runs, and waits for its cluster")
    if running:
        print_line(f"a node listens at {', '.join(running)}; if the wait goes on, `journalctl -u peercron` says why:")
        click.echo("  another secret; give that of the first host to all others with:")
        click.echo("    sudo peercron service install --secret-file -")
        click.echo("  TLS on some nodes only; give --tls auto, or --tls off, to all with:")
        click.echo("    sudo peercron service install --tls auto")


def _require_addresses(host: Host, settings: Settings) -> None:
    """Raise PeercronError if the node waits for an address. At an installation, that is a mistake."""
    for flag, address in (("--self", settings.self_address), ("--http", settings.http)):
        name = split_address(address)[0]
        if not (is_unspecified(name) or is_loopback(name) or host.is_local(name)):
            raise PeercronError(
                f"the node cannot listen on {address}: this host has no such address; the node waits until it has, "
                f"or correct it with: sudo peercron service install {flag} HOST:PORT"
            )


def _print_worker_state(host: Host) -> None:
    for _ in range(WORKER_CHECKS_MAX):
        status = _status(host, WORKER)
        if re.match(r"worker \S+, voter \S", status):
            print_line(f"the worker runs: {status}")
            return
        host.pause(WORKER_CHECK_S)
    print_line(f"the worker runs, and waits for its cluster: {status}")
    print_line(f"see its log with: journalctl -u {WORKER.name}")


def _status(host: Host, service: Service) -> str:
    shown = host.run("systemctl", "show", "--property=ActiveState,StatusText", service.unit)
    properties = dict(line.partition("=")[::2] for line in shown.splitlines())
    if properties.get("ActiveState") != "active":
        raise failure(host, service)
    return properties.get("StatusText", "")
