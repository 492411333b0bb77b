"""The parts of docs/reference/python-api.md, from the signatures and docstrings of the public names."""

from __future__ import annotations

import ast
import inspect
import textwrap
from collections.abc import Iterator
from typing import Any

import peercron
from peercron import client, testing
from peercron.client.jobs import Jobs
from peercron.client.shared_state import State

_INTRODUCTION = """\
# Python API

The signatures of the decorators, the node, the clients and the test cluster. [Python jobs](../python.md) and the
[Python reference](../python-reference.md) have examples. `SyncClient` has the methods of `Client` without `await`.
"""
#: What a program calls it -> the function or class.
NAMES: dict[str, Any] = {
    **{f"peercron.{name}": getattr(peercron, name) for name in ("cron", "every", "once", "job", "start_in_thread")},
    **{f"peercron.{name}": getattr(peercron, name) for name in ("Node", "Call", "RunContext", "Client")},
    "Client.jobs": Jobs,
    "Client.state": State,
    **{f"peercron.client.{name}": getattr(client, name) for name in ("Lock", "Queue", "Delivery", "Item")},
    "peercron.testing.LocalCluster": testing.LocalCluster,
}
#: Methods without an underscore that only peercron calls, or that are kept for older programs.
_LEFT_OUT = {
    "Node": {"running_addresses"},
    "RunContext": {"cancel"},
    "Delivery": {"extend_if_stale", "post", "freshen", "ask"},
    "Item": {"begin", "end", "settle"},
    "LocalCluster": {"do", "changed"},
}

Function = ast.FunctionDef | ast.AsyncFunctionDef


def _summary(node: Function | ast.ClassDef) -> str:
    return " ".join((ast.get_docstring(node) or "").partition("\n\n")[0].split())


def _signature(function: Function, name: str) -> str:
    arguments = ast.unparse(function.args).removeprefix("self").removeprefix(", /").removeprefix(", ")
    marks = {ast.unparse(each) for each in function.decorator_list}
    returns = ast.unparse(function.returns) if function.returns else "None"
    if "property" in marks:
        return f"{name}: {returns}"
    call = f"{'await ' * isinstance(function, ast.AsyncFunctionDef)}{name}({arguments})"
    return call if returns == "None" else f"{call} -> {returns}"


def python_api() -> Iterator[str]:
    """Yield the paragraphs of the page. They come from the source, so that they are the same on each Python."""
    yield _INTRODUCTION
    for name, value in NAMES.items():
        (node,) = ast.parse(textwrap.dedent(inspect.getsource(value))).body
        assert isinstance(node, Function | ast.ClassDef)
        yield f"## {name}\n\n{_summary(node)}\n"
        if not isinstance(node, ast.ClassDef):
            yield f"`{_signature(node, node.name)}`\n"
            continue
        methods = {each.name: each for each in reversed(node.body) if isinstance(each, Function)}  # no setters
        if "__init__" in methods and not name.startswith(("Client.", "peercron.client.", "peercron.RunContext")):
            yield f"`{_signature(methods['__init__'], node.name)}`\n"
        public = [each for each in reversed(methods.values()) if not each.name.startswith("_")]
        public = [each for each in public if each.name not in _LEFT_OUT.get(node.name, ())]
        yield "".join(f"- `{_signature(each, each.name)}` {_summary(each)}".rstrip() + "\n" for each in public)
