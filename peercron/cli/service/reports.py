"""Tells people what an installation would write, what comes next, and what the service waits for."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from typing import Final

import click

from peercron.cli.output import print_line
from peercron.cli.service.changes import differs, failure
from peercron.cli.service.env_files import read_variables, with_variables
from peercron.cli.service.given_settings import OPTIONS
from peercron.cli.service.host import Host
from peercron.cli.service.installed_node import ADDRESS_KEYS
from peercron.cli.service.plans import SECRET, SECRET_VARIABLES, Plan
from peercron.cli.service.unit_files import CREDENTIALS, MEMBER, WORKER, Service, environment
from peercron.errors import PeercronError
from peercron.system.config.fields import gather
from peercron.system.config.kept_tls import kept_tls
from peercron.system.config.mail_server import shown_mail_server
from peercron.system.config.settings import Settings, load
from peercron.system.config.shared_settings import COMPARED, COPIED
from peercron.system.net.address import is_loopback, is_unspecified, split_address
from peercron.system.text.control_characters import printable

#: The command for another host repeats these settings. `_install_line` adds those of TLS.
SHARED_KEYS: Final = tuple(key for key in (*COPIED, *COMPARED) if key not in ("tls", "tls_ca", *CREDENTIALS))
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


def print_line_for_others(host: Host, settings: Settings, job_users: Sequence[str] | None) -> None:
    """Print how the other founders get the secret that this host has made."""
    others = [split_address(peer)[0] for peer in settings.peers if peer != settings.self_address]
    print_line(f"made the secret of a new cluster: {SECRET}")
    if not others:
        return
    values = _values(host)
    secret = [key for key in SHARED_KEYS if values.get(key) and _has_secret(key, values[key])]
    keys = [key for key in ("peers", "expect", *SHARED_KEYS) if key not in secret]
    line = _install_line(host, values, _job_users_option(job_users), keys)
    click.echo(f"\nRun this on {'the other hosts' if settings.expect else ', '.join(others)}:\n\n  {line}\n")
    if secret:
        click.echo(f"Add the same {' and '.join(OPTIONS[key].flag for key in secret)} as here.\n")
    if files := _files_to_copy(values):
        click.echo(f"{files}\n")
    click.echo(f"It asks for the secret, or reads it from a pipe. Show it here with:\n\n  sudo cat {SECRET}\n")
    click.echo("If another host has made a secret already, run that line here instead, with its secret.\n")


def _job_users_option(job_users: Sequence[str] | None) -> list[str]:
    return ["--job-users", ",".join(job_users)] if job_users else []


def print_join_command(host: Host, new_host: str, job_users: Sequence[str] | None) -> None:
    """Print the command that lets another host join through this one. Hints go to stderr."""
    values = _values(host)
    own = load(
        {key: values[key] for key in ADDRESS_KEYS if key in values} | {"insecure": True, "tls": "off"},
        {},
        local=host.is_local,
    )
    keys = [key for key in SHARED_KEYS if key != "recover_after"]  # it requires --expect, which excludes --join
    first = ["--join", own.self_address, "--self", new_host, *_job_users_option(job_users)]
    click.echo(_install_line(host, values, first, keys))
    for hint in filter(None, (_files_to_copy(values), f"It asks for the secret. Show it here with: sudo cat {SECRET}")):
        print_line(hint, err=True)


def _values(host: Host) -> dict[str, str]:
    """Return the text of each setting of the member that is given, in a variable or in the file of its settings."""

    def text_of(value: object) -> str:
        items = [f"{key}={each}" for key, each in value.items()] if isinstance(value, dict) else value
        return (
            ",".join(items)
            if isinstance(items, list | tuple)
            else str(int(value) if isinstance(value, bool) else value)
        )

    given = gather({}, environment(host, MEMBER))[0]
    return {key: text_of(each.value) for key, each in given.items() if each.origin != "default"}


def _has_secret(key: str, text: str) -> bool:
    return key == "beat" or (key == "smtp" and shown_mail_server(text) != text) or (key == "proxy" and "@" in text)


def _install_line(host: Host, values: dict[str, str], first: list[str], keys: list[str]) -> str:
    words = [*first, *(word for key in keys if key in values for word in (OPTIONS[key].flag, values[key]))]
    if values.get("proxy_secret_file"):
        words += ["--proxy-secret-file", "FILE"]
    if "tls_cert" in values:
        words += ["--tls-cert", "FILE", "--tls-key", "FILE", *["--tls-ca", "FILE"] * ("tls_ca" in values)]
    elif (values.get("tls") or kept_tls(host.path(values.get("data_dir", MEMBER.state_folder)))) != "auto":
        words += ["--tls", "off"]
    return shlex.join(["sudo", host.program(), "service", "install", *words, "--secret-file", "-"])


def _files_to_copy(values: dict[str, str]) -> str:
    path = values.get("smtp_password_file")
    return f"First copy {path} there, readable for the user of the service." if path else ""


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
    """Raise PeercronError if the node lacks an address. At an installation, that is a mistake."""
    for flag, address in (("--self", settings.self_address), ("--http", settings.http)):
        name = split_address(address)[0]
        if not (is_unspecified(name) or is_loopback(name) or host.is_bindable(name)):
            raise PeercronError(
                f"the node cannot listen on {address}: this host has no such address; the node tries until it has, "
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
