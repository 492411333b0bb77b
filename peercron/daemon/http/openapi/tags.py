"""Tags of the OpenAPI document. Each module of `peercron.formats.api` that declares routes is one tag."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from importlib import import_module
from pkgutil import iter_modules
from types import ModuleType
from typing import Any, Final

from peercron.daemon.http.openapi import job_schemas
from peercron.formats import api
from peercron.formats.api.endpoint import Endpoint

_MODULES: Final = [import_module(f"{api.__name__}.{found.name}") for found in iter_modules(api.__path__)]


def _tag(module: ModuleType) -> str:
    """Return the module's `TAG`, or else its name."""
    return getattr(module, "TAG", module.__name__.rpartition(".")[2].replace("_", " "))


def _endpoints(module: ModuleType) -> list[Endpoint[Any, Any]]:
    return [each for each in vars(module).values() if isinstance(each, Endpoint)]


#: Every declared endpoint -> its tag, in the order of their declarations.
TAG_OF: Final = {endpoint: _tag(module) for module in _MODULES for endpoint in _endpoints(module)}
#: Tag -> its description: the docstring of its module.
TAGS: Final[dict[str, str]] = {}
for _module in filter(_endpoints, _MODULES):
    TAGS.setdefault(_tag(_module), _module.__doc__ or "")  # of modules that share a tag, the first describes it
#: Name of a type -> function that extends the type's schema with rules that Python annotations cannot express.
REFINED: Final[Mapping[str, Callable[[dict[str, Any]], None]]] = {
    name: refine for module in (job_schemas, *_MODULES) for name, refine in getattr(module, "REFINED", {}).items()
}
