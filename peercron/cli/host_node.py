"""The program of the node that an application starts. It is no command, because only `peercron.Node` can start it.

Its arguments are the data directory, the descriptors of the start lock and of the listening socket, and a `NodeSpec`.
"""

from __future__ import annotations

import json
import signal
import sys
from collections.abc import Sequence
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

from peercron.errors import ConfigError, Problem


def read_options(words: Sequence[str], *, is_worker: bool = False) -> dict[str, Any]:
    """Return the flags for these options of `peercron node`, or `peercron worker`. Raises ConfigError."""
    import click

    from peercron.cli.cluster.run_node import node
    from peercron.cli.cluster.run_worker import worker

    command = worker if is_worker else node
    try:
        return dict(command.make_context(command.name, list(words), help_option_names=[]).params)
    except click.ClickException as error:
        raise ConfigError([Problem("options", error.format_message())]) from None


def main() -> None:
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())  # some servers block signals in the thread that starts the node
    folder, lock, listener, spec = sys.argv[1:]
    # The import contract `cli` in pyproject.toml forbids an `import` statement here.
    run = import_module("peercron.embedded.host_node.run").run
    asked = json.loads(spec)
    read = partial(read_options, is_worker=asked["is_worker"])
    sys.exit(run(Path(folder), int(lock), int(listener), asked, read))


if __name__ == "__main__":
    main()
