"""Turns the steps of an advice into commands, for a host that runs peercron as a service of systemd."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from typing import Final

from peercron.errors import Problem
from peercron.first_use import dataclass
from peercron.system.config.fields import FIELDS, WORKER_FIELDS, Field, Kind
from peercron.system.service_steps import SEE_DATA_DIR, Action, ServiceStep, change_setting, steps_of

_INSTALL: Final = "sudo peercron service install"
_JOIN_COMMAND: Final = "sudo peercron service join-command HOST"


@dataclass(frozen=True, slots=True)
class Installation:
    """The service that an advice is about."""

    is_worker: bool = False
    #: Empty: the default.
    data_dir: str = ""
    #: The options of `service install` that let a member join as itself, besides --join.
    identity: tuple[str, ...] = ("--self", "HOST")
    #: True: the advice is about the process that shows it.
    is_own: bool = False

    @property
    def unit(self) -> str:
        return "peercron-worker" if self.is_worker else "peercron"

    @property
    def folder(self) -> str:
        return self.data_dir or f"/var/lib/{self.unit}"

    @property
    def install(self) -> str:
        return _INSTALL + " --worker" * self.is_worker

    @property
    def fields(self) -> tuple[Field, ...]:
        return WORKER_FIELDS if self.is_worker else FIELDS


def step_lines(steps: Iterable[ServiceStep], service: Installation) -> list[str]:
    """Return a line for each step. A step about the other kind of process gets the defaults of that kind.

    >>> step_lines([ServiceStep(Action.RESTART)], Installation())
    ['under the service, to restart it, on its host: sudo systemctl restart peercron']
    """
    lines = []
    for step in steps:
        is_worker = step.about == "worker" if step.about else service.is_worker
        if found := _purpose_and_command(step, service if is_worker == service.is_worker else Installation(is_worker)):
            lines.append(f"under the service, {found[0]}: {found[1]}")
    return list(dict.fromkeys(lines))


def lines_of_finding(where: str, advice: str, data_dir: str) -> list[str]:
    """Return the lines for a finding of `peercron doctor`. `data_dir` is that of a member of the cluster."""
    host = where.removeprefix("node ") if where.startswith("node ") else "HOST"
    return step_lines(steps_of(advice), Installation(data_dir=data_dir, identity=("--self", host)))


def steps_of_setting(problem: Problem, service: Installation) -> tuple[ServiceStep, ...]:
    """Return the steps for a problem of the service's settings. By default, the setting at its path must change."""
    if step_lines(stated := steps_of(problem.message), service):  # a worker lacks some settings of a member
        return stated
    faulty = [spec for spec in service.fields if problem.path in (spec.flag, spec.variable)]
    return tuple(SEE_DATA_DIR if spec.key == "data_dir" else change_setting(spec.flag) for spec in faulty)


def _purpose_and_command(step: ServiceStep, service: Installation) -> tuple[str, str] | None:
    """Return None for an action or a setting that only another release knows."""
    unit, folder, options = service.unit, shlex.quote(service.folder), shlex.join(step.options)
    stop, restart = f"sudo systemctl stop {unit}", f"sudo systemctl restart {unit}"
    # The reader is usually on a healthy member, whose restart may cost the cluster its majority.
    there = "" if service.is_own else ", on its host"
    match step.action:
        case Action.SEE_LOG:
            return f"to see its log{there}", f"sudo journalctl -u {unit}"
        case Action.RESTART:
            return f"to restart it{there}", restart
        case Action.STOP:
            return "to stop the node", stop
        case Action.JOIN if service.is_own or service.is_worker:
            return "to join", _join(step, service)
        case Action.JOIN:
            return "to see its command", _JOIN_COMMAND
        case Action.JOIN_ANEW:
            # Healthy members repeat such an advice about another one, and must keep their data.
            where = "" if service.is_own else ", only on the host that must start empty"
            aside = f"{stop} && sudo mv -T --backup=numbered {folder} {folder}.old"
            again = f" --data-dir {folder}" * (service.folder != f"/var/lib/{unit}")
            return f"to join anew{where}", f"{aside} && {_join(step, service)}{again}"
        case Action.REMOVE:
            where, kind = ("a member", "worker") if service.is_worker else ("another member", "member")
            return f"first, on {where}", f"sudo peercron {kind} remove {options}"
        case Action.CHANGE_SETTING:
            return _change(step, service)
        case Action.SEE_SETTINGS:
            return f"to see the value, on {step.host}", _JOIN_COMMAND
        case Action.SEE_DATA_DIR:
            return "the data directory", service.folder
        case Action.RECOVER:
            return "only if the majority is gone for good", f"{stop} && sudo peercron recover --data-dir {folder}"
        case Action.FORCE_NEW_CLUSTER:
            recover = f"sudo peercron recover --force-new-cluster --data-dir {folder}"
            start = f"{service.install} {options}" if options else f"sudo systemctl start {unit}"
            return f"first, on {step.host}", f"{stop} && {recover} && {start}"
        case Action.SEE_DAMAGE:
            return "to see what can be saved", f"sudo peercron recover {options}"
        case Action.RECOVER_FROM_PEERS:
            return "to get the data", f"sudo peercron recover --from-peers {options} && {restart}"
        case _:
            return None


def _join(step: ServiceStep, service: Installation) -> str:
    if service.is_worker:
        return f"{service.install} {shlex.join(['--token-file', '-', *step.options])}"
    return f"{_INSTALL} {shlex.join(['--peers', '', *(step.options or ('--join', 'MEMBER')), *service.identity])}"


def _change(step: ServiceStep, service: Installation) -> tuple[str, str] | None:
    if not step.options:
        return "to change a setting", f"{service.install} --OPTION VALUE"
    flag, *given = step.options
    if (spec := next((each for each in service.fields if each.flag == flag), None)) is None:
        return None
    if spec.key.endswith(("secret_file", "token_file")) and given != [""]:
        value = "-"  # the installation reads a secret from stdin
    elif spec.kind is Kind.SWITCH and given != [""]:
        value = ""
    else:
        value = shlex.join(given) or spec.form
    return "to change it", f"{service.install} {flag} {value}".rstrip()
