"""Finds the private names of aiohttp, asyncio and APScheduler in source code, and records which of them have tests.

The search knows no types. It takes a name for that of a library if the library has the same name, and if

- the code uses the name on another object than `self`, or has it as a string, as for `getattr`; or
- the code uses or defines the name in a subclass of the library's class that has it.

It also finds each name from an undocumented module, and each class that is inherited from.
"""

from __future__ import annotations

import ast
import inspect
import pkgutil
import re
from collections.abc import Callable, Iterator, Mapping
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import NamedTuple, TypeVar

T = TypeVar("T")

LIBRARIES = ("aiohttp", "asyncio", "apscheduler")
#: The modules that the libraries describe in their manuals.
DOCUMENTED = re.compile(
    r"aiohttp(\.(web|abc|typedefs))?|asyncio(\.subprocess)?"
    r"|apscheduler(\.(events|job|(executors|jobstores|schedulers|triggers)(\.[a-z]\w*)?))?"
)
#: The classes that are meant as bases, and have no behaviour of their own.
MEANT_AS_BASES = frozenset({"asyncio.Protocol", "aiohttp.ClientError"})
#: The public methods and attributes of named tuples.
OF_NAMED_TUPLES = frozenset({"_asdict", "_field_defaults", "_fields", "_make", "_replace"})
PRIVATE = re.compile(r"_(?!_\w*__$)_?[A-Za-z]\w*")


class Use(NamedTuple):
    #: The path of a file in the package. For a name with a test, it may also be the path of a folder.
    path: str
    name: str


#: The uses that have a test.
GUARDED: set[Use] = set()


def guards(path: str, *names: str) -> Callable[[T], T]:
    """Declare that the decorated test fails if one of these names changes, which this file or folder uses."""
    GUARDED.update(Use(path, name) for name in names)
    return lambda test: test


def parameters(function: Callable[..., object]) -> list[str]:
    """Return the names of the parameters that can be passed by position."""
    found = inspect.signature(function).parameters.values()
    return [each.name for each in found if each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD)]


def uses_in(sources: Mapping[str, str]) -> set[Use]:
    """Return the uses in these files, which are given as path in the package -> text."""
    found: set[Use] = set()
    classes: dict[str, _Class] = {}
    for path, text in sources.items():
        nodes = list(ast.walk(ast.parse(text)))
        module = "peercron." + path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        imported = dict(_imports(nodes))
        found |= {Use(path, name) for name in _names_on_other_objects(nodes, imported) & _names_of_libraries()}
        found |= {Use(path, name) for name in _undocumented(nodes, imported)}
        for node in nodes:
            if isinstance(node, ast.ClassDef):
                bases = [_full_name(base, imported) or f"{module}.{ast.unparse(base)}" for base in node.bases]
                classes[f"{module}.{node.name}"] = _Class(path, node, bases)
    for name in classes:
        found |= set(_inherited(name, classes))
    return found


class _Class(NamedTuple):
    path: str
    node: ast.ClassDef
    bases: list[str]


def _is_of_library(name: str) -> bool:
    return name.partition(".")[0] in LIBRARIES


def _imports(nodes: list[ast.AST]) -> Iterator[tuple[str, str]]:
    """Yield each imported name with its full name."""
    for node in nodes:
        if isinstance(node, ast.ImportFrom):
            yield from [(each.asname or each.name, f"{node.module}.{each.name}") for each in node.names]
        elif isinstance(node, ast.Import):
            for each in node.names:
                package = each.name.partition(".")[0]
                yield (each.asname, each.name) if each.asname else (package, package)


def _full_name(node: ast.AST, imported: Mapping[str, str]) -> str:
    """Return the full name for an expression such as `web.Request`, or "" if it does not begin with an import."""
    if isinstance(node, ast.Attribute):
        return (owner := _full_name(node.value, imported)) and f"{owner}.{node.attr}"
    if isinstance(node, ast.Subscript):
        return _full_name(node.value, imported)
    return imported.get(node.id, "") if isinstance(node, ast.Name) else ""


def _undocumented(nodes: list[ast.AST], imported: Mapping[str, str]) -> Iterator[str]:
    """Yield the full names that are private, or that come from an undocumented module."""
    used = {_full_name(node, imported) for node in nodes if isinstance(node, ast.Attribute)}
    for name in filter(_is_of_library, {*imported.values(), *used}):
        module, _, last = name.rpartition(".")
        if module in _modules_of_libraries() and (PRIVATE.fullmatch(last) or not DOCUMENTED.fullmatch(module)):
            yield name


def _is_self(node: ast.AST) -> bool:
    return isinstance(node, ast.Name | ast.Call) and ast.unparse(node) in ("self", "cls", "super()")


def _names_on_other_objects(nodes: list[ast.AST], imported: Mapping[str, str]) -> set[str]:
    slots = {
        each
        for node in nodes
        if isinstance(node, ast.Assign) and getattr(node.targets[0], "id", "") == "__slots__"
        for each in ast.walk(node)
    }
    texts = {node.value for node in nodes if isinstance(node, ast.Constant) and node not in slots}
    attributes = (node for node in nodes if isinstance(node, ast.Attribute) and node.attr.startswith("_"))
    return {text for text in texts if isinstance(text, str)} | {
        node.attr for node in attributes if not _is_self(node.value) and _full_name(node, imported) != "os._exit"
    }


def _own_names(node: ast.AST) -> set[str]:
    """Return the private names that a class defines, or uses on `self`."""
    names = {each.attr for each in ast.walk(node) if isinstance(each, ast.Attribute) and _is_self(each.value)}
    for each in getattr(node, "body", ()):
        if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef):
            names.add(each.name)
        elif isinstance(each, ast.Assign | ast.AnnAssign):
            names.update(map(ast.unparse, each.targets if isinstance(each, ast.Assign) else [each.target]))
    return set(filter(PRIVATE.fullmatch, names))


def _ancestors(name: str, classes: Mapping[str, _Class]) -> list[str]:
    bases = [base for base in classes[name].bases if base != name] if name in classes else []
    return [name, *[each for base in bases for each in _ancestors(base, classes)]]


def _inherited(name: str, classes: Mapping[str, _Class]) -> Iterator[Use]:
    """Yield the bases that a class has from the libraries, and their private names that the class or a mixin uses."""
    for base in set(filter(_is_of_library, classes[name].bases)) - MEANT_AS_BASES:
        yield Use(classes[name].path, base)
    ancestors = _ancestors(name, classes)
    if theirs := {each for base in filter(_is_of_library, ancestors) for each in _names_of_class(base)}:
        for own in [classes[each] for each in ancestors if each in classes]:
            yield from [Use(own.path, each) for each in _own_names(own.node) & theirs]


@cache
def _names_of_class(name: str) -> set[str]:
    """Return the private names of a library's class, and of its bases."""
    names: set[str] = set()
    for kind in pkgutil.resolve_name(name).__mro__:
        names.update(filter(PRIVATE.fullmatch, vars(kind)))
        if _is_of_library(kind.__module__):
            tree = ast.parse(inspect.getsource(import_module(kind.__module__)))
            names.update(*[_own_names(node) for node in tree.body if getattr(node, "name", "") == kind.__name__])
    return names


@cache
def _modules_of_libraries() -> dict[str, Path]:
    found = {}
    for library in LIBRARIES:
        folder = Path(import_module(library).__path__[0])
        for file in folder.rglob("*.py"):
            parts = file.relative_to(folder.parent).with_suffix("").parts
            found[".".join(parts).removesuffix(".__init__")] = file
    return found


@cache
def _names_of_libraries() -> set[str]:
    texts = [file.read_text(encoding="utf-8") for file in _modules_of_libraries().values()]
    names = {name for text in texts for name in re.findall(r"(?:\.|def |^ +)(_\w+)", text, re.MULTILINE)}
    return set(filter(PRIVATE.fullmatch, names)) - OF_NAMED_TUPLES
