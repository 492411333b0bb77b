"""Prepares Django in a process that runs jobs. `manage.py` and `wsgi.py` do the same in their processes."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from typing import Final

#: Environment variable with the name of the settings module of a Django project.
VARIABLE: Final = "DJANGO_SETTINGS_MODULE"


def set_up_django() -> None:
    """Load the settings and the apps of the Django project, so that jobs can use models.

    Does nothing if DJANGO_SETTINGS_MODULE is not set, Django is not installed, or the apps are loaded already.
    Exceptions from the project's own code propagate.
    """
    if os.environ.get(VARIABLE) and find_spec("django") is not None and not import_module("django.apps").apps.ready:
        import_module("django").setup()


def close_django_connections() -> None:
    """Close the database connections that Django has opened for this thread."""
    if (database := sys.modules.get("django.db")) is not None:
        with suppress(Exception):  # the job has ended: an error here must not change its outcome
            database.connections.close_all()
