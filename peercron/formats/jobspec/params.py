"""Reads the parameters of a run from a table of jobs.toml or a JSON object."""

from __future__ import annotations

import json

from peercron.core.model.params import Params
from peercron.errors import ConfigError, Problem


def read_params(table: object, *, path: str = "params") -> Params:
    """Return names and values as the run gets them. Numbers, true and false become text as in JSON.

    Raises ConfigError if a value has another type. Names and lengths are checked later, by `core.model.params`.

    >>> read_params({"day": "mon", "n": 3, "full": True})
    (('day', 'mon'), ('n', '3'), ('full', 'true'))
    """
    if not isinstance(table, dict):
        raise ConfigError([Problem(path, 'must be an object, like {"day": "mon"}')])
    invalid = [name for name, value in table.items() if not isinstance(value, str | int | float)]
    if invalid:
        raise ConfigError([Problem(f"{path}.{name}", "must be text, a number, true or false") for name in invalid])
    return tuple([(name, value if isinstance(value, str) else json.dumps(value)) for name, value in table.items()])
