"""Reads from the code of a job's function what it does with its context, before the function runs."""

from __future__ import annotations

import dis
import functools
from collections.abc import Callable, Iterator
from itertools import pairwise
from types import CodeType, FunctionType
from typing import Any, Final

READS_ATTRIBUTE: Final = ("LOAD_ATTR", "LOAD_METHOD")
#: For so many functions, the use of their context is remembered.
FUNCTIONS_KEPT: Final = 1_024


def attributes_read(function: Callable[..., Any], variable: str) -> frozenset[str]:
    """Return the attributes that a function reads of an argument. Empty if the name may stand for another object."""
    if type(function) is not FunctionType or hasattr(function, "__wrapped__"):  # a decorator may replace the argument
        return frozenset()
    return _attributes_read(function.__code__, variable)


@functools.lru_cache(maxsize=FUNCTIONS_KEPT)
def _attributes_read(function: CodeType, variable: str) -> frozenset[str]:
    for code in with_inner(function):
        stores = [step.argval for step in dis.get_instructions(code) if step.opname.startswith("STORE_")]
        is_stored = any(variable in (each if isinstance(each, tuple) else (each,)) for each in stores)
        if is_stored or (code is not function and variable in code.co_varnames):
            return frozenset()
    return frozenset(
        following.argval
        for code in with_inner(function)
        for step, following in steps(code)
        if following.opname in READS_ATTRIBUTE and loaded_variables(code, step)[-1:] == (variable,)
    )


def loaded_variables(code: CodeType, step: dis.Instruction) -> tuple[str, ...]:
    """Return the local variables whose values an instruction loads. From Python 3.13 on, these may be two."""
    names = step.argval if isinstance(step.argval, tuple) else (step.argval,)
    if "LOAD_FAST" in step.opname:  # for a variable of a closure, that loads only its cell
        return tuple("" if name in (*code.co_cellvars, *code.co_freevars) else name for name in names)
    return names if step.opname.startswith("LOAD_") and step.opname.endswith("DEREF") else ()


def steps(code: CodeType) -> Iterator[tuple[dis.Instruction, dis.Instruction]]:
    """Yield each instruction with the next one."""
    return pairwise(each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG")


def with_inner(code: CodeType) -> Iterator[CodeType]:
    """Yield the code of a function, and that of the functions that it defines."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from with_inner(constant)
