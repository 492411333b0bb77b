"""Finds out whether a plain function may look at `ctx.cancelled`, also later in its run or in another function.

Only a function that cannot look may be interrupted. So each doubt counts as a look.
"""

from __future__ import annotations

import functools
import gc
import inspect
import sys
from collections.abc import Callable
from enum import IntEnum
from types import CodeType, FunctionType
from typing import TYPE_CHECKING, Any, Final

from peercron.jobs.bytecode import FUNCTIONS_KEPT, READS_ATTRIBUTE, loaded_variables, steps, with_inner
from peercron.jobs.hooks import RUN_HOOKS

if TYPE_CHECKING:
    from peercron.jobs.context import RunContext

_NAME: Final = "cancelled"
#: An event is always true. So code that tests a value, as in `if order.cancelled`, has another object.
_TESTS_VALUE: Final = ("POP_JUMP", "JUMP_IF", "TO_BOOL", "UNARY_NOT")


class ContextUse(IntEnum):
    """The use that a function makes of its context."""

    #: It gets none, or reads only other attributes.
    NEVER_LOOKS = 0
    #: Other code can get the context from it.
    HANDS_ON = 1
    LOOKS = 2


def context_use(kind: Any, context: RunContext) -> ContextUse:
    """Return what the function of a job class and the hooks do with the context of this run."""
    if "_keywords" in vars(kind):
        names = vars(kind)["_parameters"].context_names(context)
        own = _use_by(vars(kind)["_function"].__func__, names) if names else ContextUse.NEVER_LOOKS
    else:
        is_static = isinstance(inspect.getattr_static(kind, "run"), staticmethod)
        own = _use_of_argument(getattr(kind.run, "__func__", kind.run), 0 if is_static else 1)
    return max([own, *(_use_of_argument(hook, 0) for hook in RUN_HOOKS)])


def looking_code(kind: Any) -> str:
    """Return the name of any code that may read `cancelled` of a context that this job hands on, or "". It is slow."""
    if module := _later_import(inspect.unwrap(kind.run)):
        return module
    gc.unfreeze()
    for each in gc.get_objects():
        if type(each) is FunctionType:
            module = str(each.__globals__.get("__name__"))
            is_foreign = (package := module.partition(".")[0]) != "peercron" and package not in sys.stdlib_module_names
            if is_foreign and any(map(_may_read_event, with_inner(each.__code__))):
                return f"{module}.{each.__qualname__}"
    return ""


def _later_import(function: Callable[..., Any]) -> str:
    """Return a module that the function has yet to import, or "". Nobody knows what its code does."""
    name = ""
    for code in with_inner(function.__code__) if type(function) is FunctionType else ():
        instructions = [step for step, _ in steps(code)]
        for at, step in enumerate(instructions):
            if step.opname == "IMPORT_NAME":
                level = instructions[at - 2].argval
                package = str(function.__globals__.get("__package__")).rsplit(".", level - 1)[0] if level else ""
                name = ".".join(filter(None, (package, step.argval)))
                if name not in sys.modules and name.partition(".")[0] not in sys.stdlib_module_names:
                    return name
            is_part = step.opname == "IMPORT_FROM" and name in sys.modules
            if is_part and step.argval not in (*vars(sys.modules[name]), *name.split(".")):
                return f"{name}.{step.argval}"
    return ""


def _use_of_argument(function: Callable[..., Any], position: int) -> ContextUse:
    if type(function) is not FunctionType or position >= function.__code__.co_argcount:
        return ContextUse.HANDS_ON
    return _use_in(function.__code__, (function.__code__.co_varnames[position],))


def _use_by(function: Callable[..., Any], names: tuple[str, ...]) -> ContextUse:
    if type(function) is not FunctionType or hasattr(function, "__wrapped__"):  # a decorator gets the context first
        return ContextUse.HANDS_ON
    return _use_in(function.__code__, names)


@functools.lru_cache(maxsize=FUNCTIONS_KEPT)
def _use_in(function: CodeType, names: tuple[str, ...]) -> ContextUse:
    """Return what a function, with those that it defines, does with the variables of these names."""
    uses = [ContextUse.NEVER_LOOKS]
    for code in with_inner(function):
        if not {"locals", "vars", "eval", "exec"}.isdisjoint(code.co_names):
            uses.append(ContextUse.HANDS_ON)
        for step, following in steps(code):
            loaded = loaded_variables(code, step)
            if set(names).isdisjoint(loaded):
                continue
            is_attribute = following.opname in READS_ATTRIBUTE and set(names).isdisjoint(loaded[:-1])
            if not is_attribute or following.argval.startswith("_"):
                uses.append(ContextUse.HANDS_ON)
            elif following.argval == _NAME:
                return ContextUse.LOOKS
    return max(uses)


def _may_read_event(code: CodeType) -> bool:
    if _NAME in code.co_consts and not {"getattr", "attrgetter"}.isdisjoint(code.co_names):
        return True
    return _NAME in code.co_names and any(
        step.opname == "LOAD_ATTR"
        and step.argrepr == _NAME  # the text is longer for the call of a method, such as `task.cancelled()`
        and not following.opname.startswith(_TESTS_VALUE)
        for step, following in steps(code)
    )
