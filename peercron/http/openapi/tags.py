"""Tags of the OpenAPI document. Each tag is a subject; one module describes the routes of this subject."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import ModuleType
from typing import Any, Final

from peercron.http.openapi import (
    alerts,
    batches,
    client_sessions,
    cluster,
    cluster_overview,
    dashboard,
    events,
    external_triggers,
    flows,
    health_checks,
    history,
    job_schemas,
    jobs,
    jobs_toml,
    locks,
    members,
    module_reload,
    pools_and_calendars,
    queues,
    runs,
    shared_state,
    tokens,
)
from peercron.http.openapi.operation import Operation

#: Tag -> the module that describes its routes. The module's docstring describes the tag.
_MODULES: Final[Mapping[str, ModuleType]] = {
    "jobs": jobs,
    "runs": runs,
    "flows": flows,
    "history": history,
    "alerts": alerts,
    "health": health_checks,
    "job files": jobs_toml,
    "triggers": external_triggers,
    "pools and calendars": pools_and_calendars,
    "locks": locks,
    "queues": queues,
    "state": shared_state,
    "clients": client_sessions,
    "batches": batches,
    "members": members,
    "modules": module_reload,
    "cluster": cluster,
    "overview": cluster_overview,
    "events": events,
    "tokens": tokens,
    "dashboard": dashboard,
}
#: The descriptions of all routes. A key is a method and a path, such as "GET /v1/jobs/{name}".
OPERATIONS: Final[Mapping[str, Operation]] = {
    key: operation for module in _MODULES.values() for key, operation in module.OPERATIONS.items()
}
#: Method and path of a route -> its tag.
TAG_OF: Final = {key: tag for tag, module in _MODULES.items() for key in module.OPERATIONS}
#: Tag -> its description.
TAGS: Final = {tag: module.__doc__ or "" for tag, module in _MODULES.items()}
#: Name of a type -> function that extends the type's schema with rules that Python annotations cannot express.
REFINED: Final[Mapping[str, Callable[[dict[str, Any]], None]]] = {**job_schemas.REFINED, **queues.REFINED}
