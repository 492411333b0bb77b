"""Hides the `proxies` of docker's config.json from the call that creates a container.

The client would put them into the container, with their passwords, and in place of the job's own. It has no option
against that: `--env=HTTP_PROXY` would also remove the value of the job or the image.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from peercron.execution.containers.engine import Engine

_FILE: Final = "config.json"
#: Only a pull needs the logins, so they are not copied either.
_LEFT_OUT: Final = ("proxies", "auths")


@contextmanager
def without_proxies(engine: Engine) -> Iterator[dict[str, str]]:
    """Yield the variables that give the client a configuration without proxies. Raises OSError."""
    home = engine.environment.get("HOME") or os.path.expanduser("~")
    folder = os.path.join("/", engine.environment.get("DOCKER_CONFIG") or f"{home}/.docker")  # the client runs in /
    config = _read(folder) if engine.name == "docker" else {}
    if "proxies" not in map(str.lower, config):  # the client ignores the case of keys
        yield {}
        return
    import tempfile  # imported here, because few hosts need it

    with tempfile.TemporaryDirectory(prefix="peercron-docker-") as copy:
        for name in set(os.listdir(folder)) - {_FILE}:  # contexts and certificates lead to the daemon
            os.symlink(os.path.join(folder, name), os.path.join(copy, name))
        with open(os.path.join(copy, _FILE), "w", encoding="utf-8") as file:
            json.dump({key: value for key, value in config.items() if key.lower() not in _LEFT_OUT}, file)
        yield {"DOCKER_CONFIG": copy}


def _read(folder: str) -> dict[str, Any]:
    """Return the configuration as the client reads it: the first JSON value, and nothing of an invalid file."""
    try:
        with open(os.path.join(folder, _FILE), encoding="utf-8", errors="replace") as file:
            config, _ = json.JSONDecoder().raw_decode(file.read().lstrip())
    except (OSError, ValueError):
        return {}
    return config if isinstance(config, dict) else {}
