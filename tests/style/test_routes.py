"""Callers name a route by its declaration, so that the type checker and the server see the same API."""

from __future__ import annotations

import ast
import re
import typing
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from peercron.formats import api
from peercron.formats.api import routes
from peercron.formats.api.endpoint import NotJson
from tests.style.write_routes import endpoints, modules

PRODUCT = Path(api.__file__).parents[2]
CALLERS = ("cli", "client", "contrib", "embedded", "jobs")
#: A path at the beginning of a text, or after a method.
PATH = re.compile(r"([A-Z]+ )?/(v1|livez|readyz)\b")


def nodes_of_callers(word: str) -> Iterator[tuple[str, ast.AST]]:
    """Yield the nodes of the callers' files that match this pattern, each with its file and line."""
    for path in sorted(path for folder in CALLERS for path in (PRODUCT / folder).rglob("*.py")):
        if re.search(word, text := path.read_text()):
            for node in ast.walk(ast.parse(text)):
                yield f"{path.relative_to(PRODUCT)}:{getattr(node, 'lineno', 0)}", node


def test_no_caller_spells_a_path_of_the_api() -> None:
    spelled = [
        place
        for place, node in nodes_of_callers("/(v1|livez|readyz)")
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and PATH.match(node.value)
        if not place.startswith("cli/cluster/demo/jobs.py")  # the URL that a sample job fetches
    ]
    assert spelled == [], "use an Endpoint, or one of peercron.formats.api.routes"


def test_each_route_belongs_to_the_endpoint_of_its_name_and_has_its_response() -> None:
    declared, names = endpoints(), vars(routes) | modules()
    for name, route in vars(routes).items():
        if isinstance(route, routes.Route):
            endpoint = declared[name]
            assert route == (endpoint.method, endpoint.template), "run python -m tests.style.write_routes"
            hint = eval(routes.__annotations__[name], names)
            assert typing.get_args(hint) == (Any if endpoint.returns is NotJson else endpoint.returns,), name


def test_a_read_has_only_the_parameters_of_its_endpoint() -> None:
    declared, checked = endpoints(), 0
    for place, node in nodes_of_callers(r"\.get\(\s*routes\."):
        is_get = isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr == "get"
        if is_get and node.args and (found := re.match(r"routes\.(\w+)", ast.unparse(node.args[0]))):
            endpoint, checked = declared[found[1]], checked + 1
            known = {None, *endpoint.takes.__struct_encode_fields__, *endpoint.reads.parameters}
            assert {keyword.arg for keyword in node.keywords} <= known, place
    assert checked
