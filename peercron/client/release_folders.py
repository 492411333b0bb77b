"""Keeps an application's data directory out of its release folders, which each deployment replaces."""

from __future__ import annotations

import os
from typing import Final

#: The link with which Capistrano, Deployer, Ansistrano and the like name the active release.
LINK: Final = "current"
DATA_VARIABLE: Final = "PEERCRON_DATA_DIR"


def folder_of_variable() -> str:
    """Return the absolute path of the data directory that the environment names, or ""."""
    given = os.environ.get(DATA_VARIABLE, "").strip()
    return given and lasting_path(os.path.normpath(os.path.expanduser(given)))


def lasting_path(given: str | os.PathLike[str], *, of_program: bool = False) -> str:
    """Return the absolute path of a data directory.

    A relative path in a release, such as /srv/shop/releases/7/peercron-data, becomes /srv/shop/peercron-data if
    /srv/shop/current is a link to a release. It stays if it exists, or if this user cannot create the other one.
    With `of_program`, an absolute path is treated like that too, because the user did not choose it.
    """
    if os.path.isabs(given) and not of_program:
        return os.fspath(given)
    try:
        path = os.path.join(os.path.realpath(os.path.dirname(given)), os.path.basename(given))
    except FileNotFoundError:  # the working directory was removed
        return os.fspath(given)
    if os.path.lexists(path):
        return path
    release = os.path.dirname(path)
    while (parent := os.path.dirname(release)) != release:
        if (base := _base_of(release)) is not None:
            lasting = os.path.join(base, os.path.relpath(path, release).replace(os.sep, "-"))
            return lasting if os.path.exists(lasting) or os.access(base, os.W_OK) else path
        release = parent
    return path


def _base_of(folder: str) -> str | None:
    """Return the directory with the link if the folder is a release: the active one, or another in `releases`."""
    parent = os.path.dirname(folder)
    for base in (parent, os.path.dirname(parent)):
        if os.path.islink(link := os.path.join(base, LINK)):
            active = os.path.realpath(link)
            if active == folder or (os.path.dirname(active) == parent and os.path.basename(parent) == "releases"):
                return base
    return None
