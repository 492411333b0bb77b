"""Simulated nodes that run the code of the previous release, from its wheel, beside nodes of this version.

The wheel's modules are imported below a package of their own, and so are copies of the simulator's modules that build a
node. Only their import lines change. Both versions share `peercron.errors`, so that clients catch the errors of both.
A test can name an older release instead of the previous one.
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
from tests.upgrade.releases import WITH_WHEEL, Release
from tests.upgrade.replay import MOVED

PREVIOUS = WITH_WHEEL[-1]
#: Each version replaces globals of this module, so each release gets a copy.
KERNEL = "pysyncobj.syncobj"
ROOT = Path(__file__).parents[3]
_COPIED = r"peercron(?!\.errors)|tests\.sim\.nodes\.(?:host|guardian|cluster)|tests\.core\.state_digest"
_IMPORT = re.compile(rf"^( *from )(?=(?:{_COPIED})\b)", re.MULTILINE)
#: The simulated guardian always follows the rules of this version. Release 0.5.0 has no syncer, and ignores it.
_OF_THIS_VERSION = ("peercron.execution.constants", "peercron.execution.outputs.syncer")


class _Importer:
    def __init__(self, release: Release) -> None:
        self.package = "release_" + release.name.replace(".", "_")
        self.kernel_copy = f"{KERNEL}_of_{self.package}"
        self._wheel = release.wheel
        with zipfile.ZipFile(release.wheel) as wheel:
            self._sources = {name: wheel.read(name) for name in wheel.namelist() if name.endswith(".py")}

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        top, _, rest = name.partition(".")
        if top != self.package:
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
            module.__file__ = str(self._wheel / path)
            renamed = _IMPORT.sub(rf"\1{self.package}.", source)
            renamed = renamed.replace(f"import {KERNEL} ", f"import {self.kernel_copy} ")
            if path not in self._sources:
                for present, former in MOVED.items():
                    renamed = renamed.replace(f"peercron.{present} import", f"peercron.{former} import")
                for shared in _OF_THIS_VERSION:
                    renamed = renamed.replace(f"{self.package}.{shared}", shared)
            exec(compile(renamed, module.__file__, "exec", dont_inherit=True), vars(module))


@cache
def _package_of(release: Release) -> str:
    """Make the release importable, and return the name of its package."""
    importer = _Importer(release)
    spec = spec_from_file_location(importer.kernel_copy, import_module(KERNEL).__file__)
    spec.loader.exec_module(sys.modules.setdefault(importer.kernel_copy, module_from_spec(spec)))
    sys.meta_path.insert(0, importer)
    logging.getLogger(importer.package).parent = logging.getLogger("peercron")
    return importer.package


def _module_of(release: Release, module: str) -> Any:
    """Return a module as the release has it."""
    return import_module(f"{_package_of(release)}.{module}")


def install_previous(host: Host, release: Release = PREVIOUS) -> None:
    """Let the next start of the host's node run the release."""
    host.process_type = _process_type(release)


def install_this_version(host: Host) -> None:
    host.process_type = Process


def runs_previous(host: Host) -> bool:
    return host.process_type is not Process


def command_for(host: Host, command: Command) -> Any:
    """Return the command in the classes of the host's release."""
    if not runs_previous(host):
        return command
    packed = pack_proposal(Proposal("client", 1, 1, 0, command))
    return _module_of(host.process_type.release, "peercron.formats.wire.codec").unpack_proposal(packed).command


@cache
def _process_type(older: Release) -> type:
    class PreviousProcess(_module_of(older, "tests.sim.nodes.host").Process):
        release = older
        node_type = _module_of(older, "tests.sim.nodes.cluster").WatchedNode

    return PreviousProcess
