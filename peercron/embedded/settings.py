"""Checks the variables and the file of settings that an application gives its node, before the node starts."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from peercron.client.node_directory import DEFAULT_FOLDER, START_LOCK
from peercron.client.release_folders import DATA_VARIABLE, folder_of_variable, lasting_path
from peercron.embedded.peers import option_values
from peercron.errors import ConfigError, Problem
from peercron.system.config.fields import FIELDS, WORKER_FIELDS, Value, misspelt_variables, written_settings

#: A daemon has one of these in its data directory. An application has them one folder further down.
_IDENTITIES: Final = ("identity.json", "worker.json")


def settings_of(options: Sequence[str], *, is_worker: bool) -> dict[str, Value]:
    """Return the settings that variables and the file of --config have."""
    flags = {"config": option_values(options).get("--config")}
    return written_settings(flags, os.environ, WORKER_FIELDS if is_worker else FIELDS)


def refuse_unused_settings(written: Mapping[str, Value], arguments: Mapping[str, object]) -> None:
    """Raise ConfigError for settings that the node would not obey. One that an argument overrides is no mistake."""
    problems = misspelt_variables(os.environ)
    for key in ("data_dir", "peers", "expect"):
        if key in written and written[key].origin.startswith("file") and arguments[key] is None:
            advice = f"give Node the argument {key}, or set PEERCRON_{key.upper()}"
            problems.append(Problem(written[key].label, f"an application does not take it from a file; {advice}"))
    if "join" in written and arguments["peers"] is None:
        advice = "remove it, and list the nodes of all hosts in PEERCRON_PEERS or the argument peers"
        problems.append(Problem(written["join"].label, f"an application finds its cluster through peers; {advice}"))
    if problems:
        raise ConfigError(problems)


def data_folder(argument: str | os.PathLike[str] | None, *, attaches: bool) -> Path:
    """Return the data directory: the argument, or PEERCRON_DATA_DIR, or the default.

    Raises ConfigError if the variable would make a node leave its data behind, or share the directory of a daemon. A
    process that does not attach starts no node, so it stays with the data that has not been moved yet.
    """
    if argument is not None or not (named := folder_of_variable()):
        return Path(lasting_path(DEFAULT_FOLDER if argument is None else argument))
    new, old = Path(named), Path(lasting_path(DEFAULT_FOLDER))
    if attaches and any(os.path.exists(new / name) for name in _IDENTITIES):
        advice = "give the application another folder, in this variable or in the argument data_dir"
        raise ConfigError([Problem(DATA_VARIABLE, f"{new} has the data of a peercron daemon; {advice}")])
    if not _has_data(old) or old.resolve() == new.resolve():
        return new
    if not attaches:
        return new if _has_data(new) else old
    source, target = shlex.quote(str(old)), shlex.quote(str(new))
    if _has_data(new):
        what = f"both {new} and {old} have data of an application; stop the application, and delete the outdated one"
    else:  # `flock` waits for the node, which may outlive the application's last process
        what = (
            f"the application's data is still in {old}; unset the variable, or stop all processes of the application "
            f"on this host, and move the data as their user:\n"
            f"  mkdir -p {target} && flock {source}/{START_LOCK} mv {source}/* {target} && sync"
        )
    raise ConfigError([Problem(DATA_VARIABLE, what)])


def _has_data(folder: Path) -> bool:
    """Return whether the node of an application has run here. By default, daemons have directories there too."""
    return os.path.exists(folder / START_LOCK) and any(any(folder.glob(f"*/{name}")) for name in _IDENTITIES)
