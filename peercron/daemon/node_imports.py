"""Imports the modules with which a node starts. That takes most of the start."""

from __future__ import annotations

import gc
import sys
from importlib import import_module

from peercron.daemon.python_gc import few_collections


def import_node(*, with_http: bool = True) -> None:
    with few_collections():
        _import_raft_library()
        import_module("peercron.daemon.run")
        if with_http:
            import_module("peercron.http_api.app")
            import_module("peercron.daemon.seed")
        gc.freeze()  # or the next collection would scan all modules again


def _import_raft_library() -> None:
    """Import pysyncobj without `cryptography`, which it loads for a feature that peercron does not use.

    That package would cost each node several MiB. Later imports of it work as usual.
    """
    if "cryptography" in sys.modules:
        return
    sys.modules["cryptography"] = None  # type: ignore[assignment] # the import then raises ImportError
    try:
        import_module("pysyncobj")
    finally:
        del sys.modules["cryptography"]
