"""The command line. A command is imported only when it is called."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from peercron.cli.root import main

__all__ = ["main"]


def __getattr__(name: str) -> object:
    """Import the root when it is used. The node of an application is in this package too, and needs no command."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return import_module("peercron.cli.root").main
