"""Decides which commands carry out an advice on a host that runs peercron as a service of systemd.

An advice says what to do in the terms of any node: "start it with --join and an empty --data-dir". It may come from
another member, from an older release or from the replicated state. So the commands are found from its words, by the
process that shows it.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from peercron.system.config.fields import FIELDS, WORKER_FIELDS, Field, Kind

_INSTALL: Final = "sudo peercron service install"
_EMPTY: Final = re.compile(r"empty (--data-dir|data director)")
_JOIN: Final = re.compile(r"start it with --join")
_TOKEN: Final = re.compile(r"start (the worker|each worker) with(:| a token)")
_RECOVER: Final = re.compile(r"peercron recover\b(?! --(force|data))")
#: The advice of a node with damaged data has its whole command.
_DAMAGED: Final = re.compile(r" is damaged: .*run `(peercron recover .*)`")
_SURVIVOR: Final = re.compile(r"first stop (the [^,]+), run `peercron recover --force-new-cluster")
_IN_USE: Final = re.compile(r"is in use by another peercron node")
_RESTART: Final = re.compile(
    r"(^|[;,:] |\b(then|and|or) )restart\b"
    r"|\b[Ss]tart (\S+ again|this node (again|as before)|(the|all) missing|them\b|the (workers|node);|these members)"
)
#: A remark about a run asks nothing of the service, even if it says "start it again".
_ABOUT_A_RUN: Final = re.compile(r"\(a run [^)]*\)")
_LOG: Final = re.compile(r"\b(see|check|find|look)\b[^;]*\b(its log\b|the log of)")
#: Words that ask for another setting of a node, in a text whose other flags may be those of a command.
_SETTING: Final = re.compile(
    r"start (the|all|these) (node|member|worker)s? (at \S+ )?with|\b(set|needs|give all nodes the same) --"
)
#: The commands in an advice have flags of their own.
_COMMAND: Final = re.compile(r"peercron [^;`\n]*")
#: The first flag after a verb that asks for it, and the word that follows the flag.
_ASKED_FLAG: Final = re.compile(
    r"\b(?:give|set|(?:re)?start|correct|check|choose|add|needs|report|but)\b[^;]*?(?P<flag>--[a-z-]+)"
    r"(?: (?P<value>'[^']*'|(?!--)[^\s;,`)]+(?:,\S+)?))?"
)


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


def service_steps(advice: str, service: Installation, *, of_command: bool = False) -> list[str]:
    """Return a line for each step of an advice, or none if it asks nothing of the service.

    `of_command`: the advice is the error of a command, so a flag in it is not always a setting.

    >>> service_steps("check its disk, then start it again", Installation())
    ['under the service, to restart it, on its host: sudo systemctl restart peercron']
    """
    if "sudo " in advice:
        return []
    first = _survivor_steps(advice, service)
    if damaged := _DAMAGED.search(advice):
        command, unit = f"sudo {damaged[1]}", service.unit
        if "--from-peers" not in command:
            return [f"under the service, to see what can be saved: {command}"]
        return [*first, f"under the service, to get the data: {command} && sudo systemctl restart {unit}"]
    if first:
        return first
    advice = _ABOUT_A_RUN.sub("", advice)
    steps = _steps(advice, service, names_settings=not of_command or bool(_SETTING.search(advice)))
    return [f"under the service, {purpose}: {command}" for purpose, command in steps]


def steps_of_finding(where: str, advice: str, data_dir: str) -> list[str]:
    """Return the steps for a finding of `peercron doctor`. `data_dir` is that of a member of the cluster."""
    if where.startswith(("group ", "worker ")) or is_about_workers(advice):
        return service_steps(advice, Installation(is_worker=True))
    host = where.removeprefix("node ") if where.startswith("node ") else "HOST"
    return service_steps(advice, Installation(data_dir=data_dir, identity=("--self", host)))


def is_about_workers(advice: str) -> bool:
    return bool(re.search(r"\bworkers?\b", advice)) and not re.search(r"\b(member|node)s?\b", advice)


def _survivor_steps(advice: str, service: Installation) -> list[str]:
    """Return the step on the member that must become a cluster before a damaged node can join it, if there is one."""
    if (survivor := _SURVIVOR.search(advice)) is None:
        return []
    recover = f"sudo peercron recover --force-new-cluster --data-dir {shlex.quote(service.folder)}"
    start = f"{service.install} --role voter" if "--role voter" in advice else f"sudo systemctl start {service.unit}"
    return [f"under the service, first, on {survivor[1]}: sudo systemctl stop {service.unit} && {recover} && {start}"]


def _steps(advice: str, service: Installation, *, names_settings: bool) -> Iterator[tuple[str, str]]:
    unit, folder = service.unit, shlex.quote(service.folder)
    # The reader is usually on a healthy member, whose restart may cost the cluster its majority.
    there = "" if service.is_own else ", on its host"
    if _LOG.search(advice):
        yield f"to see its log{there}", f"sudo journalctl -u {unit}"
    if _RESTART.search(advice) and not re.search("systemctl restart|restart [^;]* with ", advice):
        yield f"to restart it{there}", f"sudo systemctl restart {unit}"
    if _EMPTY.search(advice):
        # Healthy members repeat such an advice about another one, and must keep their data.
        where = "" if service.is_own else ", only on the host that must start empty"
        aside = f"sudo systemctl stop {unit} && sudo mv -T --backup=numbered {folder} {folder}.old"
        again = f" --data-dir {folder}" * (service.folder != f"/var/lib/{unit}")
        yield f"to join anew{where}", f"{aside} && {_join(advice, service)}{again}"
    elif _JOIN.search(advice) and not service.is_own:
        yield "to see its command", "sudo peercron service join-command HOST"
    elif _JOIN.search(advice) or _TOKEN.search(advice):
        yield "to join", _join(advice, service) + " --addr HOST,HOST,HOST" * ("--addr" in advice)
    elif _IN_USE.search(advice):
        yield "to stop the node", f"sudo systemctl stop {unit}"
    elif names_settings:
        yield from _setting_steps(_COMMAND.sub("", advice), service)
    if _RECOVER.search(advice):
        stop = f"sudo systemctl stop {unit}"
        yield "only if the majority is gone for good", f"{stop} && sudo peercron recover --data-dir {folder}"


def _join(advice: str, service: Installation) -> str:
    if service.is_worker:
        return f"{service.install} --token-file -"
    via = re.search(r"--join ([\w.\[\]:-]+:\d+)", advice)
    return f"{_INSTALL} {shlex.join(['--peers', '', '--join', via[1] if via else 'MEMBER', *service.identity])}"


def _setting_steps(advice: str, service: Installation) -> Iterator[tuple[str, str]]:
    if re.search(r"start (the|all) members with", advice):
        service = Installation()
    specs = WORKER_FIELDS if service.is_worker else FIELDS
    fields = {name: spec for spec in specs if spec.key != "data_dir" for name in (spec.flag, spec.variable)}
    if "--data-dir" in advice:
        yield "the data directory", service.folder
    if asked := [found for found in _ASKED_FLAG.finditer(advice) if found["flag"] in fields]:
        spec, following = fields[asked[-1]["flag"]], asked[-1]["value"] or ""
        value = "''" if f"without {spec.flag}" in asked[-1][0] else _value(spec, following, advice)
        yield "to change it", f"{service.install} {spec.flag} {value}".rstrip()
    elif faulty := fields.get(advice.partition(": ")[0]):
        yield "to change it", f"{service.install} {faulty.flag} {_value(faulty, '', advice)}".rstrip()
    elif "start options" in advice:
        yield "to change a setting", f"{service.install} --OPTION VALUE"
    if model := re.search(r"with the --\S+ of (\S+)$", advice):
        yield f"to see the value, on {model[1]}", "sudo peercron service join-command HOST"


def _value(spec: Field, following: str, advice: str) -> str:
    """Return the value for a flag: the word that follows it if that is one, or else a placeholder."""
    if spec.key.endswith(("secret_file", "token_file")):
        return "-"
    if spec.kind is Kind.SWITCH:
        return ""
    is_value = following in spec.choices or (following and advice.endswith(f"with {spec.flag} {following}"))
    return following if is_value else spec.form
