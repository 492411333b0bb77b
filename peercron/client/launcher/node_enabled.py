"""Decides whether a process that asks for a node gets one.

Only processes that serve requests or run for long need a node. Tests, management commands and the parent process of an
auto-reloader also ask for one, because they run the same application code. They get an object that runs no node.
"""

from __future__ import annotations

import logging
import os
import sys
from collections.abc import Mapping, Sequence
from enum import Enum
from functools import lru_cache
from pathlib import Path
from typing import Final

from peercron.client.launcher.server_processes import RELOADED, is_helper, is_in_unittest
from peercron.errors import ConfigError, Problem

#: Environment variable. "1": the processes of an application have nodes. "0": they have none.
VARIABLE: Final = "PEERCRON_EMBEDDED"
#: With `python -m unittest`, sys.argv[0] ends with this text.
_UNITTEST: Final = " -m unittest"
#: The program of a node.
_NODE: Final = "peercron"
#: The command line of a node's class process has this module.
_CLASS_PROCESS: Final = "peercron.execution.class_process"
#: The programs that run management commands.
_DJANGO: Final = ("manage.py", "django-admin", "django")
_FLASK: Final = "flask"
_PYTEST: Final = ("pytest", "py.test")
#: pytest sets the first for its whole run since release 8.2, and the second during each test.
_PYTEST_VARIABLES: Final = ("PYTEST_VERSION", "PYTEST_CURRENT_TEST")

log = logging.getLogger("peercron.embedded.node_enabled")  # applications configure their log by this name


class Reason(Enum):
    """Why a process does not attach."""

    OF_NODE = "a node has started it"
    ARGUMENT = "the program passes enabled=False"
    SWITCHED_OFF = f"{VARIABLE} is 0"
    TEST = "it runs tests"
    COMMAND = "it is a management command"
    RELOADER = "it is the parent process of an auto-reloader"
    HELPER = "multiprocessing has started it"


#: Reason -> the level of its message, and the setting that overrides it. A guess is a warning, because it may be wrong.
_MESSAGES: Final = {
    Reason.OF_NODE: (logging.DEBUG, "the application's own processes do"),
    Reason.ARGUMENT: (logging.INFO, "to attach it, pass enabled=True"),
    Reason.HELPER: (logging.INFO, "to attach it, pass enabled=True"),
    Reason.SWITCHED_OFF: (logging.INFO, f"to attach it, set {VARIABLE}=1"),
    Reason.TEST: (logging.WARNING, f"to attach it, set {VARIABLE}=1; 0 hides this warning"),
    Reason.COMMAND: (logging.WARNING, f"to attach it, set {VARIABLE}=1; 0 hides this warning"),
    Reason.RELOADER: (logging.WARNING, f"the process that serves requests does; {VARIABLE}=1 attaches both"),
}
#: The ids of the processes that have logged their reason. A forked child inherits the set.
_logged: set[int] = set()


def why_not_attached(argument: bool | None, *, blocks: bool = False, is_starting: bool = False) -> Reason | None:
    """Return why this process does not attach, or None if it does.

    An explicit `argument` takes precedence over PEERCRON_EMBEDDED, and both over the kind of the program. `blocks` says
    that running jobs is the purpose of the program, so a management command attaches too. `is_starting`
    says that the caller attaches at once, which it must not in a process that imports the application for a pool.

    Nodes and their workers import the application too, and never get a node of their own.
    """
    program = _program()
    if program == _NODE or any(_CLASS_PROCESS in word for word in sys.orig_argv):
        return Reason.OF_NODE
    if argument is not None:
        return None if argument else Reason.ARGUMENT
    given = os.environ.get(VARIABLE, "")
    if given not in ("", "0", "1"):
        raise ConfigError([Problem(VARIABLE, f"must be 0 or 1; got {given}")])
    if given == "0":
        return Reason.SWITCHED_OFF
    reason = reason_of_program(blocks=blocks, is_starting=is_starting)
    # A helper inherits the variable from the process that it helps.
    return None if given == "1" and reason is not Reason.HELPER else reason


def reason_of_program(*, blocks: bool = False, is_starting: bool = False) -> Reason | None:
    """Like `why_not_attached`, but only by the kind of the program: as if no argument and no variable were given."""
    if is_starting and is_helper():
        return Reason.HELPER
    reason = Reason.TEST if is_test_run() else reason_of_command([_program(), *sys.argv[1:]], os.environ)
    return None if blocks and reason is Reason.COMMAND else reason


def log_once(reason: Reason) -> None:
    """Log why this process does not attach, and how to change that. Further calls in this process do nothing."""
    if os.getpid() not in _logged:
        _logged.add(os.getpid())
        level, advice = _MESSAGES[reason]
        log.log(level, "this process takes no runs from peercron, because %s: %s", reason.value, advice)


def is_test_run() -> bool:
    """Return whether pytest, unittest or Django runs tests in this process.

    Any library may import pytest, and a server that a test starts inherits its variables. So both must be there.
    """
    program = _program()
    if program in _PYTEST or program.endswith(_UNITTEST) or (program in _DJANGO and sys.argv[1:2] == ["test"]):
        return True
    is_test_file = program.startswith("test") and not {"unittest", "TestCase"}.isdisjoint(vars(sys.modules["__main__"]))
    if is_test_file or is_in_unittest():  # such a file imports the application before it calls `unittest.main`
        return True
    return "pytest" in sys.modules and any(name in os.environ for name in _PYTEST_VARIABLES)


def reason_of_command(command: Sequence[str], environ: Mapping[str, str]) -> Reason | None:
    """Return the reason for a management command of Django or Flask, and for a reloader's parent process.

    >>> reason_of_command(["manage.py", "migrate"], {}).name, reason_of_command(["gunicorn", "mysite.wsgi"], {})
    ('COMMAND', None)
    """
    program, *words = command
    if program in _DJANGO:
        is_server, reloads = bool(words) and words[0].startswith("runserver"), "--noreload" not in words
    elif program == _FLASK:
        is_server, reloads = "run" in words, _flask_reloads(words, environ)
    else:
        return None
    if not is_server:
        return Reason.COMMAND
    return Reason.RELOADER if reloads and not any(environ.get(name) == "true" for name in RELOADED) else None


def _flask_reloads(words: Sequence[str], environ: Mapping[str, str]) -> bool:
    if "--reload" in words or "--no-reload" in words:
        return "--reload" in words
    debug = environ.get("FLASK_DEBUG", "").lower() not in ("", "0", "false", "no")
    return "--debug" in words or (debug and "--no-debug" not in words)


def _program() -> str:
    """Return the name of the program, or of the package after `python -m`."""
    return _program_in(sys.argv[0] if sys.argv else "")


@lru_cache(maxsize=1)  # each call asks for it
def _program_in(argument: str) -> str:
    path = Path(argument)
    return path.parent.name if path.name == "__main__.py" else path.name
