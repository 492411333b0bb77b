"""The four routes that pools and calendars share: list, read, put and delete.

Here a pool or a calendar is called a row. Each row has a name and one field.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.model.tokens import Scope
from peercron.errors import ConfigError, Problem, Refused
from peercron.http.body_fields import as_integer, read_fields
from peercron.http.commit import commit
from peercron.http.interfaces import node_of
from peercron.http.request_parameters import READ_PARAMETERS, Route, fresh_state
from peercron.http.response import json_response


@dataclass(frozen=True, slots=True, kw_only=True)
class NamedTable:
    """A table of the replicated state, and how the routes read and change it.

    Args:
        kind: singular name of a row. The routes are /v1/{kind}s and /v1/{kind}s/{name}.
        rows: returns the rows by name.
        view: returns the JSON of an existing row.
        field: the only field in the body of a PUT.
        is_valid: tells whether a value of the field has the right type.
        must_be: what the field must be, for the error message.
        put: makes the command that creates or replaces a row.
        delete: makes the command that deletes a row.
    """

    kind: str
    rows: Callable[[ClusterState], Mapping[str, object]]
    view: Callable[[ClusterState, str], dict[str, Any]]
    field: str
    is_valid: Callable[[Any], bool]
    must_be: str
    put: Callable[[str, Any], Command]
    delete: Callable[[str], Command]

    async def list_rows(self, request: web.Request) -> web.Response:
        """List all rows, in order of name."""
        state = await fresh_state(request)
        return json_response({f"{self.kind}s": [self.view(state, name) for name in sorted(self.rows(state))]})

    async def get_row(self, request: web.Request) -> web.Response:
        """Read the row with this name."""
        state, name = await fresh_state(request), request.match_info["name"]
        if name not in self.rows(state):
            raise Refused("not_found", f"{self.kind} {name} does not exist", state.index)
        return json_response(self.view(state, name))

    async def put_row(self, request: web.Request) -> web.Response:
        """Create or replace the row with this name. A pool has {"size": 3}, a calendar {"days": ["12-25"]}."""
        value = as_integer((await read_fields(request, self.field)).values.get(self.field))
        if not self.is_valid(value):
            raise ConfigError([Problem(self.field, f"must be {self.must_be}")])
        name = request.match_info["name"]
        await commit(request, self.put(name, value))
        return json_response(self.view(node_of(request).state, name))

    async def delete_row(self, request: web.Request) -> web.Response:
        """Delete the row with this name. Refused while a job uses it."""
        name = request.match_info["name"]
        await commit(request, self.delete(name))
        return json_response({"deleted": name})

    def routes(self) -> Iterator[Route]:
        table, row = f"/v1/{self.kind}s", f"/v1/{self.kind}s/{{name}}"
        yield Route("GET", table, self.list_rows, Scope.READ, READ_PARAMETERS)
        yield Route("GET", row, self.get_row, Scope.READ, READ_PARAMETERS)
        yield Route("PUT", row, self.put_row, Scope.JOBS)
        yield Route("DELETE", row, self.delete_row, Scope.JOBS)
