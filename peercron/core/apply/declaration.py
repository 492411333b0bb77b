"""The decorator that declares which function applies a command."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Verdict
from peercron.core.commands.declaration import Command, CommandT

Function: TypeAlias = Callable[[ClusterState, CommandT], Verdict]

#: Command type -> the function that applies it. Each function takes only its own command type, hence `Any`.
APPLY: Final[dict[type[Command], Function[Any]]] = {}


def applies(kind: type[CommandT]) -> Callable[[Function[CommandT]], Function[CommandT]]:
    """Declare that the function applies this command. `core.apply` must import the function's module."""

    def declare(function: Function[CommandT]) -> Function[CommandT]:
        assert kind not in APPLY, f"{kind.__name__} has two functions"
        APPLY[kind] = function
        return function

    return declare
