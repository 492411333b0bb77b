"""Simulated nodes that run the code of the previous release, from its wheel, beside nodes of this version.

The wheel's modules are imported below the package `previous`, and so are copies of the simulator's modules that build a
node. Only their import lines change. Both versions share `peercron.errors`, so that clients catch the errors of both.
"""

from __future__ import annotations

import logging
import re
import sys
import zipfile
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType
from typing import Any

from peercron.core.commands import Command, Proposal
from peercron.formats.wire.codec import pack_proposal
from tests.sim.nodes.host import Host, Process
from tests.upgrade.releases import WITH_WHEEL

PREVIOUS = WITH_WHEEL[-1]
PACKAGE = "previous"
#: Each version replaces globals of this module, so the previous release gets a copy.
KERNEL, KERNEL_COPY = "pysyncobj.syncobj", "pysyncobj.previous_syncobj"
ROOT = Path(__file__).parents[3]
_COPIED = r"peercron(?!\.errors)|tests\.sim\.nodes\.(?:host|guardian|cluster)|tests\.core\.state_digest"
_IMPORT = re.compile(rf"^( *from )(?=(?:{_COPIED})\b)", re.MULTILINE)
#: The simulated guardian always follows the rules of this version. The previous release has no syncer, and ignores it.
_OF_THIS_VERSION = ("peercron.execution.constants", "peercron.execution.outputs.syncer")


class _Importer:
    def __init__(self) -> None:
        with zipfile.ZipFile(PREVIOUS.wheel) as wheel:
            self._sources = {name: wheel.read(name) for name in wheel.namelist() if name.endswith(".py")}

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        top, _, rest = name.partition(".")
        if top != PACKAGE:
            return None
        path = rest.replace(".", "/")
        is_package = f"{path}/__init__.py" in self._sources if path.startswith("peercron") else (ROOT / path).is_dir()
        return ModuleSpec(name, self, origin=path + ("/__init__.py" if is_package else ".py"), is_package=is_package)

    def create_module(self, _: ModuleSpec) -> None:
        """Leave that to Python."""

    def exec_module(self, module: ModuleType) -> None:
        path = module.__spec__.origin
        if path in self._sources or not hasattr(module, "__path__"):
            source = (self._sources[path] if path.startswith("peercron") else (ROOT / path).read_bytes()).decode()
            module.__file__ = str(PREVIOUS.wheel / path)
            renamed = _IMPORT.sub(rf"\1{PACKAGE}.", source).replace(f"import {KERNEL} ", f"import {KERNEL_COPY} ")
            if path not in self._sources:
                for shared in _OF_THIS_VERSION:
                    renamed = renamed.replace(f"{PACKAGE}.{shared}", shared)
            exec(compile(renamed, module.__file__, "exec", dont_inherit=True), vars(module))


@cache
def previous(module: str) -> Any:
    """Return a module as the previous release has it."""
    if PACKAGE not in sys.modules:
        spec = spec_from_file_location(KERNEL_COPY, import_module(KERNEL).__file__)
        spec.loader.exec_module(sys.modules.setdefault(KERNEL_COPY, module_from_spec(spec)))
        sys.meta_path.insert(0, _Importer())
        logging.getLogger(PACKAGE).parent = logging.getLogger("peercron")
    return import_module(f"{PACKAGE}.{module}")


def install_previous(host: Host) -> None:
    """Let the next start of the host's node run the previous release."""
    host.process_type = _process_type()


def install_this_version(host: Host) -> None:
    host.process_type = Process


def runs_previous(host: Host) -> bool:
    return host.process_type is not Process


def command_for(host: Host, command: Command) -> Any:
    """Return the command in the classes of the host's release."""
    if not runs_previous(host):
        return command
    packed = pack_proposal(Proposal("client", 1, 1, 0, command))
    return previous("peercron.formats.wire.codec").unpack_proposal(packed).command


@cache
def _process_type() -> type:
    class PreviousProcess(previous("tests.sim.nodes.host").Process):
        node_type = previous("tests.sim.nodes.cluster").WatchedNode

    return PreviousProcess
