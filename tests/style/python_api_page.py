"""The parts of docs/reference/python-api.md, from the signatures and docstrings of the public names."""

from __future__ import annotations

import ast
import inspect
import textwrap
from collections.abc import Iterator
from itertools import takewhile
from typing import Any

import peercron
from peercron import client, testing
from peercron.client.jobs import Jobs
from peercron.client.shared_state import State
from peercron.jobs.functions import CallableClass

_INTRODUCTION = """\
# Python API

The signatures of the decorators, the node, the clients and the tools for tests. [Python jobs](../python.md) has
examples. `SyncClient` has the methods of `Client` without `await`.
"""
#: What a program calls it -> the function or class.
NAMES: dict[str, Any] = {
    **{f"peercron.{name}": getattr(peercron, name) for name in ("cron", "every", "once", "job", "start_in_thread")},
    **{f"peercron.{name}": getattr(peercron, name) for name in ("Node", "Job", "Pool")},
    "A decorated function": CallableClass,
    **{f"peercron.{name}": getattr(peercron, name) for name in ("Call", "RunContext", "Client")},
    "Client.jobs": Jobs,
    "Client.state": State,
    **{f"peercron.client.{name}": getattr(client, name) for name in ("Lock", "Queue", "Delivery", "Item")},
    **{f"peercron.testing.{name}": getattr(testing, name) for name in ("InlineCalls", "RecordedCall", "LocalCluster")},
}
#: These replace the summaries of classes whose own are written for readers of the source.
_SUMMARIES = {
    "A decorated function": "It can be called as before. With a queue, as under `@job`, it has these methods.",
    "peercron.Job": "A job as a class, with a method `run`. Most [keys of a job](job-keys.md) can be attributes too.",
}
#: Classes whose attributes are listed.
_WITH_ATTRIBUTES = {"Job", "Pool", "RecordedCall"}
#: Methods without an underscore that only peercron calls, or that are kept for older programs.
_LEFT_OUT = {
    "Node": {"running_addresses"},
    "RunContext": {"cancel"},
    "Delivery": {"extend_if_stale"},
    "Item": {"begin", "end", "settle"},
    "LocalCluster": {"do", "changed"},
}

Function = ast.FunctionDef | ast.AsyncFunctionDef


def _summary(node: Function | ast.ClassDef) -> str:
    return " ".join((ast.get_docstring(node) or "").partition("\n\n")[0].split())


def _signature(function: Function, name: str) -> str:
    arguments = (
        ast.unparse(function.args).removeprefix("self").removeprefix("cls").removeprefix(", /").removeprefix(", ")
    )
    marks = {ast.unparse(each) for each in function.decorator_list}
    returns = ast.unparse(function.returns) if function.returns else "None"
    if "property" in marks:
        return f"{name}: {returns}"
    call = f"{'await ' * isinstance(function, ast.AsyncFunctionDef)}{name}({arguments})"
    return call if returns == "None" else f"{call} -> {returns}"


def _attributes(node: ast.ClassDef, lines: list[str]) -> Iterator[str]:
    """Yield a line for each public attribute, with the comment above it."""
    for each in node.body:
        if isinstance(each, ast.AnnAssign) and not (name := ast.unparse(each.target)).startswith("_"):
            above = takewhile(lambda line: line.lstrip().startswith("#:"), reversed(lines[: each.lineno - 1]))
            comment = " ".join(line.strip().removeprefix("#: ") for line in reversed(list(above)))
            yield f"- `{name}: {ast.unparse(each.annotation)}` {comment}".rstrip() + "\n"


def python_api() -> Iterator[str]:
    """Yield the paragraphs of the page. They come from the source, so that they are the same on each Python."""
    yield _INTRODUCTION
    for name, value in NAMES.items():
        source = textwrap.dedent(inspect.getsource(value))
        (node,) = ast.parse(source).body
        assert isinstance(node, Function | ast.ClassDef)
        yield f"## {name}\n\n{_SUMMARIES.get(name) or _summary(node)}\n"
        if not isinstance(node, ast.ClassDef):
            yield f"`{_signature(node, node.name)}`\n"
            continue
        if node.name in _WITH_ATTRIBUTES:
            yield "".join(_attributes(node, source.splitlines()))
        members = [each for one in node.body for each in (one.orelse if isinstance(one, ast.If) else [one])]
        methods = {each.name: each for each in reversed(members) if isinstance(each, Function)}  # no setters
        if "__init__" in methods and not name.startswith(("Client.", "peercron.client.", "peercron.RunContext")):
            yield f"`{_signature(methods['__init__'], node.name)}`\n"
        public = [each for each in reversed(methods.values()) if not each.name.startswith("_")]
        public = [each for each in public if each.name not in _LEFT_OUT.get(node.name, ())]
        if public:
            yield "".join(f"- `{_signature(each, each.name)}` {_summary(each)}".rstrip() + "\n" for each in public)
