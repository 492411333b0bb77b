"""The steps that carry out an advice under the service, as data.

An advice says what to do in the terms of any node, and its words may change at any time. So the code that makes it
also states its steps. `system.config.service_steps` turns them into the commands of the service.

>>> advice = advised("check its disk, then start it again", RESTART)
>>> steps_of(advised(f"this node has halted; {advice}", advice)) == (RESTART,)
True
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final, Literal

from peercron.core.row_copies import replace
from peercron.first_use import dataclass


class Action(StrEnum):
    """The kind of a step. Other releases read these values, so never change one."""

    SEE_LOG = "see_log"
    RESTART = "restart"
    STOP = "stop"
    #: Join with the present data directory. The options of a member may name --join, and those of a worker --addr.
    JOIN = "join"
    #: Put the data directory aside, and then join.
    JOIN_ANEW = "join_anew"
    #: Remove the member or the worker whose name is the only option. It comes before a step that joins in its place.
    REMOVE = "remove"
    #: The options are a flag and its value. Those that are missing become placeholders.
    CHANGE_SETTING = "change_setting"
    #: See the settings of `host`.
    SEE_SETTINGS = "see_settings"
    SEE_DATA_DIR = "see_data_dir"
    #: See what a survivor has for a new cluster.
    RECOVER = "recover"
    #: Make a cluster of `host` alone, and start it with the options.
    FORCE_NEW_CLUSTER = "force_new_cluster"
    #: For damaged data. The options of these two are those of `peercron recover`.
    SEE_DAMAGE = "see_damage"
    RECOVER_FROM_PEERS = "recover_from_peers"


@dataclass(frozen=True, slots=True)
class ServiceStep:
    """One thing to do with a member or a worker."""

    #: An `Action`. Later releases may send further ones.
    action: str
    options: tuple[str, ...] = ()
    #: "member" or "worker". Empty: the kind of the process that shows the step; for a command, that is a member.
    about: str = ""
    #: Where to take the step, in words for people, if that is not the host that the advice is about.
    host: str = ""

    def of(self, about: Literal["member", "worker"]) -> ServiceStep:
        """Return a copy that says whether the step is for a member or a worker, so that any process can show it."""
        return replace(self, about=about)


SEE_LOG: Final = ServiceStep(Action.SEE_LOG)
RESTART: Final = ServiceStep(Action.RESTART)
STOP: Final = ServiceStep(Action.STOP)
JOIN: Final = ServiceStep(Action.JOIN)
JOIN_ANEW: Final = ServiceStep(Action.JOIN_ANEW)
SEE_DATA_DIR: Final = ServiceStep(Action.SEE_DATA_DIR)
RECOVER: Final = ServiceStep(Action.RECOVER)


def change_setting(flag: str, value: str | None = None) -> ServiceStep:
    """Return the step that changes a setting. If `value` is None, the user chooses it. "" removes the setting.

    A command's error shows this step only if `ServiceStep.of` has marked it for a member or a worker. Otherwise the
    flag could be the command's own.
    """
    return ServiceStep(Action.CHANGE_SETTING, (flag,) if value is None else (flag, value))


def remove(name: str) -> ServiceStep:
    """Return the step that removes the member with this name, or with `of` the worker."""
    return ServiceStep(Action.REMOVE, (name,))


class Advised(str):
    """A string of advice that also carries the steps which it asks for.

    A string that is derived from it loses the steps, unless `advised` passes them on. Another process gets only the
    text, unless the steps are sent beside it; see `formats.service_steps`.
    """

    steps: tuple[ServiceStep, ...] = ()


def advised(text: str, *sources: object) -> str:
    """Return the text with the steps of these sources, which are those of `steps_of`."""
    if not (steps := steps_of(*sources)):
        return text
    found = Advised(text)
    found.steps = steps
    return found


def steps_of(*sources: object) -> tuple[ServiceStep, ...]:
    """Return each step once, in order. A source is a step, a text, or an error that was raised with a text."""
    steps: list[ServiceStep] = []
    for source in sources:
        if isinstance(source, ServiceStep):
            steps.append(source)
        elif isinstance(source, Advised):
            steps += source.steps
        elif isinstance(source, BaseException):
            steps += steps_of(*source.args, *(problem.message for problem in getattr(source, "problems", ())))
    return tuple(dict.fromkeys(steps))


def steps_in_views(views: object) -> list[ServiceStep]:
    """Read the steps of an answer or a message. Leaves out those that cannot be read, so that the advice is shown."""
    steps = []
    for view in views if isinstance(views, list | tuple) else ():
        if isinstance(view, dict) and isinstance(options := view.get("options", ()), list | tuple):
            action, about, host = (str(view.get(key, "")) for key in ("action", "about", "host"))
            steps.append(ServiceStep(action, tuple(map(str, options)), about, host))
    return steps
