"""Finds the steps in the words of an advice of release 0.6.0 or older, which sends none as data.

The sentences of those releases never change, so add nothing here. Never use this for a text of this release.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from typing import Final

from peercron.core.service_steps import (
    JOIN,
    RECOVER,
    RESTART,
    SEE_DATA_DIR,
    SEE_LOG,
    STOP,
    Action,
    ServiceStep,
    change_setting,
)
from peercron.first_use import lazy_pattern
from peercron.system.config.fields import FIELDS, WORKER_FIELDS, Field

_EMPTY: Final = lazy_pattern(r"empty (--data-dir|data director)")
_JOIN: Final = lazy_pattern(r"start it with --join")
_TOKEN: Final = lazy_pattern(r"start (the worker|each worker) with(:| a token)")
_RECOVER: Final = lazy_pattern(r"peercron recover\b(?! --(force|data))")
#: The advice of a node with damaged data has its whole command.
_DAMAGED: Final = lazy_pattern(r" is damaged: .*run `(peercron recover .*)`")
_SURVIVOR: Final = lazy_pattern(r"first stop (the [^,]+), run `peercron recover --force-new-cluster")
_IN_USE: Final = lazy_pattern(r"is in use by another peercron node")
_RESTART: Final = lazy_pattern(
    r"(^|[;,:] |\b(then|and|or) )restart\b"
    r"|\b[Ss]tart (\S+ again|this node (again|as before)|(the|all) missing|them\b|the (workers|node);|these members)"
)
#: A remark about a run asks nothing of the service, even if it says "start it again".
_ABOUT_A_RUN: Final = lazy_pattern(r"\(a run [^)]*\)")
_LOG: Final = lazy_pattern(r"\b(see|check|find|look)\b[^;]*\b(its log\b|the log of)")
#: Words that ask for another setting of a node, in a text whose other flags may be those of a command.
_SETTING: Final = lazy_pattern(
    r"start (the|all|these) (node|member|worker)s? (at \S+ )?with|\b(set|needs|give all nodes the same) --"
)
#: The commands in an advice have flags of their own.
_COMMAND: Final = lazy_pattern(r"peercron [^;`\n]*")
#: The first flag after a verb that asks for it, and the word that follows the flag.
_ASKED_FLAG: Final = lazy_pattern(
    r"\b(?:give|set|(?:re)?start|correct|check|choose|add|needs|report|but)\b[^;]*?(?P<flag>--[a-z-]+)"
    r"(?: (?P<value>'[^']*'|(?!--)[^\s;,`)]+(?:,\S+)?))?"
)


def steps_in_words(advice: str, *, is_worker: bool = False, of_command: bool = False) -> list[ServiceStep]:
    """Return the steps of an advice for a member or a worker.

    `of_command`: the advice is the error of a command, so a flag in it is not always a setting.

    >>> steps_in_words("check its disk, then start it again") == [RESTART]
    True
    """
    if "sudo " in advice:
        return []
    first = _survivor_steps(advice)
    if damaged := _DAMAGED.search(advice):
        options = _words(damaged[1])[2:]
        if "--from-peers" not in options:
            return [ServiceStep(Action.SEE_DAMAGE, options)]
        return [*first, ServiceStep(Action.RECOVER_FROM_PEERS, options[1:])]
    return first or list(_steps(_ABOUT_A_RUN.sub("", advice), is_worker=is_worker, of_command=of_command))


def steps_for_client(advice: str) -> list[ServiceStep]:
    """Return the steps of an advice in an answer of the API, which may be about a member or a worker."""
    is_worker = bool(re.search(r"\bworkers?\b", advice)) and not re.search(r"\b(member|node)s?\b", advice)
    steps = steps_in_words(advice, is_worker=is_worker, of_command=True)
    return [step.of("worker") if is_worker else step for step in steps]


def _survivor_steps(advice: str) -> list[ServiceStep]:
    """Return the step on the member that must become a cluster before a damaged node can join it, if there is one."""
    if (survivor := _SURVIVOR.search(advice)) is None:
        return []
    options = ("--role", "voter") if "--role voter" in advice else ()
    return [ServiceStep(Action.FORCE_NEW_CLUSTER, options, host=survivor[1])]


def _steps(advice: str, *, is_worker: bool, of_command: bool) -> Iterator[ServiceStep]:
    if _LOG.search(advice):
        yield SEE_LOG
    if _RESTART.search(advice) and not re.search("systemctl restart|restart [^;]* with ", advice):
        yield RESTART
    via = None if is_worker else re.search(r"--join ([\w.\[\]:-]+:\d+)", advice)
    if _EMPTY.search(advice):
        yield ServiceStep(Action.JOIN_ANEW, ("--join", via[1]) if via else ())
    elif _JOIN.search(advice):
        yield ServiceStep(Action.JOIN, ("--join", via[1])) if via else JOIN
    elif _TOKEN.search(advice):
        yield ServiceStep(Action.JOIN, ("--addr", "HOST,HOST,HOST") if "--addr" in advice else ()).of("worker")
    elif _IN_USE.search(advice):
        yield STOP
    elif _SETTING.search(advice):
        is_worker = is_worker and not re.search(r"start (the|all) members with", advice)
        for step in _setting_steps(_COMMAND.sub("", advice), is_worker=is_worker):
            yield step.of("worker" if is_worker else "member")
    elif not of_command:
        yield from _setting_steps(_COMMAND.sub("", advice), is_worker=is_worker)
    if _RECOVER.search(advice):
        yield RECOVER


def _setting_steps(advice: str, *, is_worker: bool) -> Iterator[ServiceStep]:
    specs = WORKER_FIELDS if is_worker else FIELDS
    fields = {name: spec for spec in specs if spec.key != "data_dir" for name in (spec.flag, spec.variable)}
    if "--data-dir" in advice:
        yield SEE_DATA_DIR
    if asked := [found for found in _ASKED_FLAG.finditer(advice) if found["flag"] in fields]:
        spec, following = fields[asked[-1]["flag"]], asked[-1]["value"] or ""
        is_removed = f"without {spec.flag}" in asked[-1][0]
        yield change_setting(spec.flag, "" if is_removed else _value(spec, following, advice))
    elif faulty := fields.get(advice.partition(": ")[0]):
        yield change_setting(faulty.flag)
    elif "start options" in advice:
        yield ServiceStep(Action.CHANGE_SETTING)
    if model := re.search(r"with the --\S+ of (\S+)$", advice):
        yield ServiceStep(Action.SEE_SETTINGS, host=model[1])


def _value(spec: Field, following: str, advice: str) -> str | None:
    """Return the word that follows a flag if that is its value."""
    is_value = following in spec.choices or (following and advice.endswith(f"with {spec.flag} {following}"))
    return " ".join(_words(following)) if is_value else None


def _words(command: str) -> tuple[str, ...]:
    try:
        return tuple(shlex.split(command))
    except ValueError:  # a quote is not closed
        return tuple(command.split())
