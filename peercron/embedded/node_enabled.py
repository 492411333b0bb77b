"""Decides whether a process that asks for a node gets one.

Only processes that serve requests or run for long need a node. Tests, management commands and the parent process of an
auto-reloader also ask for one, because they run the same application code. They get an object that runs no node.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from peercron.embedded.server_processes import RELOADED
from peercron.errors import ConfigError, Problem

#: Environment variable. "1": the processes of an application have nodes. "0": they have none.
VARIABLE: Final = "PEERCRON_EMBEDDED"
#: With `python -m unittest`, sys.argv[0] ends with this text.
_UNITTEST: Final = " -m unittest"
#: The program of a node.
_NODE: Final = "peercron"
#: The command line of a node's class process has one of these modules. A node of release 0.3.0 starts the second.
_CLASS_PROCESS: Final = ("peercron.execution.class_process", "peercron.execution.worker")
#: The programs that run management commands.
_DJANGO: Final = ("manage.py", "django-admin", "django")
_FLASK: Final = "flask"


def is_enabled(argument: bool | None) -> bool:
    """Return whether this process gets a node.

    An explicit `argument` takes precedence over PEERCRON_EMBEDDED. Without either, the process gets a node unless it
    runs under pytest or `serves_requests` returns False.

    Nodes and their workers import the application too, and never get a node of their own.
    """
    program = _program()
    if program == _NODE or any(module in word for module in _CLASS_PROCESS for word in sys.orig_argv):
        return False
    if argument is not None:
        return argument
    if given := os.environ.get(VARIABLE):
        if given not in ("0", "1"):
            raise ConfigError([Problem(VARIABLE, f"must be 0 or 1; got {given}")])
        return given == "1"
    return "pytest" not in sys.modules and serves_requests([program, *sys.argv[1:]], os.environ)


def serves_requests(command: Sequence[str], environ: Mapping[str, str]) -> bool:
    """Return False for `unittest`, for management commands of Django and Flask, and for a reloader's parent process.

    >>> serves_requests(["manage.py", "migrate"], {}), serves_requests(["gunicorn", "mysite.wsgi"], {})
    (False, True)
    >>> [serves_requests(["manage.py", "runserver"], environ) for environ in ({}, {"RUN_MAIN": "true"})]
    [False, True]
    """
    program, *words = command
    if program in _DJANGO:
        is_server, reloads = bool(words) and words[0].startswith("runserver"), "--noreload" not in words
    elif program == _FLASK:
        is_server, reloads = "run" in words, _flask_reloads(words, environ)
    else:
        return not program.endswith(_UNITTEST)
    return is_server and (not reloads or any(environ.get(name) == "true" for name in RELOADED))


def _flask_reloads(words: Sequence[str], environ: Mapping[str, str]) -> bool:
    if "--reload" in words or "--no-reload" in words:
        return "--reload" in words
    debug = environ.get("FLASK_DEBUG", "").lower() not in ("", "0", "false", "no")
    return "--debug" in words or (debug and "--no-debug" not in words)


def _program() -> str:
    """Return the name of the program, or of the package after `python -m`."""
    path = Path(sys.argv[0]) if sys.argv else Path()
    return path.parent.name if path.name == "__main__.py" else path.name
