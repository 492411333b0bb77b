"""The log of a class process: INFO lines in the output, until a job calls `logging.basicConfig`.

That function does nothing if the root logger has a handler, so this module wraps it. A process imports the modules of
several jobs, and may run several. So a configuration stays with the module or the job that has made it.
"""

from __future__ import annotations

import functools
import inspect
import logging
import os
import sys
from contextlib import suppress
from typing import Any, Final, cast

from peercron.first_use import dataclass

FORMAT: Final = "%(asctime)s %(levelname)s %(name)s: %(message)s"
_BASIC_CONFIG: Final = inspect.unwrap(logging.basicConfig)


@dataclass(eq=False)
class _Config:
    """The handlers and the level of the root logger."""

    handlers: list[logging.Handler]
    level: int
    #: True: it was made with `force`, so it alone decides where `ctx.log` writes.
    is_forced: bool = False
    #: True: a module has configured a log file with filemode "w" during its import. The file is truncated only when a
    #: run begins, because otherwise each later import would wipe the log of a run.
    empties_file: bool = False


class JobLogging:
    """Sets up the log of this process."""

    def __init__(self) -> None:
        _BASIC_CONFIG(level=logging.INFO, format=FORMAT)
        self._active = self._default = _Config(list(logging.root.handlers), logging.INFO)
        #: Module or "module:Class" -> what it has configured.
        self._configs: dict[str, _Config] = {}
        #: The configuration that a helper module has made during its import. Jobs without their own configuration share
        #: it, because Python runs the helper's code only for the first module that imports it.
        self._shared: _Config | None = None
        #: The module or job that runs now, and whether it has a configuration, which only `force` may replace.
        self._owner, self._is_configured = "", False

        @functools.wraps(_BASIC_CONFIG)
        def basic_config(**options: Any) -> None:
            self._configure(options)

        logging.basicConfig = basic_config

    def begin(self, owner: str) -> None:
        """Prepare for the import of a module, or for the run of "module:Class"."""
        module, _, job = owner.partition(":")
        of_module = self._configs.get(module)
        self._owner, self._is_configured = owner, of_module is not None
        self._activate(self._configs.get(owner) or of_module or self._shared or self._default)
        if job and self._active.empties_file:
            self._active.empties_file = False
            with suppress(OSError):  # it is no regular file
                os.truncate(cast("logging.FileHandler", self._active.handlers[0]).baseFilename, 0)

    def _configure(self, options: dict[str, Any]) -> None:
        root, earlier = logging.root, self._active
        has_other_handlers = any(each not in earlier.handlers for each in root.handlers)
        is_forced, is_run = bool(options.get("force")), ":" in self._owner
        if root.handlers and (self._is_configured or has_other_handlers) and not is_forced:
            return
        empties_file = not is_run and bool(options.get("filename")) and options.get("filemode") in ("w", "w+", "wt")
        self._activate(_Config([], self._default.level if earlier is not self._default else root.level))
        try:
            _BASIC_CONFIG(**options | ({"filemode": "a"} if empties_file else {}))
        except BaseException:
            self._active.handlers = list(root.handlers)  # it adds them before it checks the level
            self._activate(earlier)
            raise
        self._active, self._is_configured = _Config(list(root.handlers), root.level, is_forced, empties_file), True
        if replaced := self._configs.get(self._owner):
            for handler in set(replaced.handlers) - set(root.handlers):
                handler.flush()
        self._configs[self._owner] = self._active
        if _imported_module() not in ("", self._owner.partition(":")[0]):
            self._shared = self._shared or self._active
        self._keep_context_log()

    def _activate(self, config: _Config) -> None:
        if config is self._active:
            return
        self._active.level = logging.root.level
        for handler in self._active.handlers:
            logging.root.removeHandler(handler)
        for handler in config.handlers:
            logging.root.addHandler(handler)
        logging.root.setLevel(config.level)
        self._active = config
        self._keep_context_log()

    def _keep_context_log(self) -> None:
        """Let `ctx.log` write its INFO lines to the output, unless the job has forced its configuration."""
        logger = logging.getLogger("peercron.job")
        streams = [getattr(each, "stream", None) for each in logging.root.handlers]
        is_in_output = self._active is self._default or sys.stdout in streams or sys.stderr in streams
        for handler in self._default.handlers:
            (logger.removeHandler if is_in_output or self._active.is_forced else logger.addHandler)(handler)
        if logger.level in (logging.NOTSET, logging.INFO):
            is_hidden = self._active is not self._default and logging.root.level > logging.INFO
            logger.setLevel(logging.INFO if is_hidden else logging.NOTSET)


def _imported_module() -> str:
    """Return the name of the innermost module whose import has led to this call, or ""."""
    frame = inspect.currentframe()
    while frame is not None and frame.f_code.co_name != "<module>":
        frame = frame.f_back
    name = "" if frame is None else str(frame.f_globals.get("__name__"))
    return "" if name == "__main__" else name
