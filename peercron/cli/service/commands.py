"""peercron service install, upgrade and uninstall."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import click

from peercron.cli.cluster.run_node import Command
from peercron.cli.options import PATH
from peercron.cli.output import print_line
from peercron.cli.service import changes, package_policy, plans, reports, users
from peercron.cli.service import host as hosts
from peercron.cli.service.data_moves import check_data_move
from peercron.cli.service.dropped_secrets import check_dropped_secrets
from peercron.cli.service.given_settings import OPTIONS, read_given
from peercron.cli.service.host import Host
from peercron.cli.service.unit_files import CREDENTIALS, MEMBER, installed_services, user_of
from peercron.errors import PeercronError
from peercron.system.config.fields import FIELDS, Kind
from peercron.system.config.settings import Settings
from peercron.system.host.file_status import exists
from peercron.system.host.systems import require_linux

#: The help of the settings that have another default or meaning here.
_HELP = {
    "secret_file": "File with the cluster secret, which is copied; - reads a pipe or the terminal. "
    "Default: the first host of a new cluster makes one.",
    "tls": "With auto, the nodes issue their own certificates. Default: auto in a new installation without --tls-cert.",
    "data_dir": "Directory for the data. Default: /var/lib/peercron, or /var/lib/peercron-worker.",
    "addr": "HTTP addresses of voters. A host alone means https://HOST:8400. Example: a,b,c.",
    "token_file": "File with a worker token, which is copied; - reads a pipe or the terminal.",
}


def _setting_options(command: Command) -> Command:
    for key, spec in reversed(OPTIONS.items()):
        text = "With --worker: " * (spec not in FIELDS) + _HELP.get(key, spec.help)
        text += f"  [{'|'.join(spec.choices)}]" * bool(spec.choices)
        # A switch takes an optional value, so that an empty one can remove it.
        more: dict[str, Any] = {"is_flag": False, "flag_value": "1"} if spec.kind is Kind.SWITCH else {}
        more["type"] = PATH if spec.form in ("FILE", "DIR") else None
        repeated = spec.kind in (Kind.LIST, Kind.TABLE)
        command = click.option(spec.flag, key, metavar=spec.form or "[0|1]", multiple=repeated, help=text, **more)(
            command
        )
    return command


@contextmanager
def _host() -> Iterator[Host]:
    require_linux("peercron service")
    host = hosts.this_host()
    try:
        yield host
    except BrokenPipeError:
        raise
    except OSError as error:
        remedy = "mend that, and run the command again" if host.is_root() else "use sudo"
        raise PeercronError(f"cannot use {error.filename or 'a file'}: {error.strerror}; {remedy}") from error


@click.group()
def service() -> None:
    """Install a node or a worker as a service of systemd."""


@service.command(
    epilog=f"""\b
Examples:
  sudo peercron service install --peers a,b,c                   # on a
  sudo peercron service install --peers a,b,c --secret-file -   # on b and c
  sudo peercron service install --join a --secret-file -        # later, on d
  sudo peercron service install --worker --addr a,b,c --token-file -
  sudo peercron service install --dc fra --tag ''
  sudo peercron service install --job-users postgres,root

The secret is in {CREDENTIALS["secret_file"]} of each member.""",
)
@click.option("--worker", "is_worker", is_flag=True, help="Install a worker instead of a node.")
@click.option("--dry-run", is_flag=True, help="Print the files that would change, without secrets. Change nothing.")
@click.option(
    users.OPTION,
    multiple=True,
    metavar="USER,…",
    help="Users that jobs may take with `user`, outside the sandbox. Name peercron to let jobs without `user` call "
    "sudo. Everybody who may add jobs can act as these users.",
)
@_setting_options
def install(is_worker: bool, dry_run: bool, job_users: tuple[str, ...], **flags: Any) -> None:
    """Write the settings and the units, and start the service.

    Takes the settings of `peercron node` or `peercron worker`. A later call changes only the settings that it is given,
    and an empty value removes one. If anything has changed, the service restarts, and its runs go on.
    """
    with _host() as host:
        if not dry_run:
            host.require_root()
            host.require_systemd()
        chosen = plans.chosen_service(host, is_worker=is_worker, names_members=bool(flags["peers"] or flags["join"]))
        user = user_of(host, chosen)
        if host.is_root():
            host.require_python(user)
        given = read_given(chosen, flags)
        plan = plans.plan_install(host, chosen, given)
        plan.warnings += check_dropped_secrets(host, plan)
        names = users.read_job_users(host, job_users)
        plan.files += users.job_user_files(host, names)
        plan.warnings += users.warnings_on_job_users(host, names)
        if host.is_root():
            changes.require_access(host, given, user)
        if host.is_root() and names:
            users.require_code_of_root(host, user)
        for warning in (*plan.warnings, *check_data_move(host, plan, given, user)):
            print_line(f"warning: {warning}", err=True)
        if dry_run:
            reports.print_files(host, plan)
            return
        users.create_user(host)
        changes.create_folders(host, given, user)
        _carry_out(host, plan)
        reports.print_state(host, plan)


def _carry_out(host: Host, plan: plans.Plan) -> None:
    changed = [file.path for file in plan.files if changes.differs(host, file)]
    if changed:
        changes.mark_for_restart(host, plan.service)
    changes.write_files(host, plan.files)
    changes.offer_programs(host)
    if plan.makes_secret and isinstance(plan.settings, Settings):
        reports.print_line_for_others(host, plan.settings, users.read_job_users(host, ()))
    needs_restart = exists(host.path(changes.restart_marker(plan.service)))
    if needs_restart:
        host.run("systemctl", "daemon-reload")
    host.run("systemctl", "enable", plan.service.unit)
    started = f"starting {plan.service.unit} with the settings in {plan.service.env_file}"
    print_line(started if needs_restart else "nothing has changed")
    changes.start(host, plan.service, "restart" if needs_restart else "start")


@service.command("join-command")
@click.argument("new_host", metavar="HOST")
def join_command(new_host: str) -> None:
    """Print the command that makes HOST a member.

    It has the settings that members share. Keep it secret: --beat, --smtp and --proxy are shown in full.
    """
    with _host() as host:
        if MEMBER not in installed_services(host):
            raise PeercronError("this host has no member's service; without one, start the new node with --join")
        reports.print_join_command(host, new_host, users.read_job_users(host, ()))


@service.command()
def upgrade() -> None:
    """Write the units of this release, and restart what runs.

    Runs go on, and the settings stay. The deb and the rpm call this by themselves.
    """
    with _host() as host:
        if not (services := installed_services(host)):
            return
        host.require_root()
        for each in services:
            host.require_python(user_of(host, each))
            if users.read_job_users(host, ()):
                users.require_code_of_root(host, user_of(host, each))
        users.create_home(host)
        changes.write_files(host, plans.unit_files(host, services))
        changes.offer_programs(host)
        if not host.has_systemd():
            return
        host.run("systemctl", "daemon-reload")
        for each in services:
            if not package_policy.permits(host, each.unit, "restart"):
                changes.mark_for_restart(host, each)
                continue
            changes.start(host, each, "try-restart")
            print_line(f"{each.unit} now uses {host.python}")


@service.command()
def uninstall() -> None:
    """Stop the node or the worker, and remove the units.

    Its runs end. The data, the settings and the secret stay, so `peercron service install` brings it back.
    """
    with _host() as host:
        if not (services := installed_services(host)):
            print_line("no service is installed")
            return
        host.require_root()
        changes.remove(host, services)
        for each in services:
            folder = each.state_folder
            with suppress(PeercronError):  # unreadable settings must not keep a package from being removed
                folder = plans.data_folder(host, each)
            print_line(f"removed {each.unit}; its data stays in {folder}, and its settings in /etc/peercron")
            remove = f"peercron {'member' if each.noun == 'node' else 'worker'} remove NAME"
            print_line(f"if this {each.noun} will not come back, run on a member: sudo {remove}")
