"""The names of Django's framework for tasks: from Django 6, or from the backport if the project uses that."""

from __future__ import annotations

from importlib import import_module
from importlib.util import find_spec
from typing import Any, Final

from django.conf import settings


def _package() -> str:
    has_own, has_backport = find_spec("django.tasks") is not None, find_spec("django_tasks") is not None
    if not has_own and not has_backport:
        raise ImportError("peercron.contrib.django needs Django 6, or the backport: pip install django-tasks")
    is_chosen = has_backport and settings.configured and "django_tasks" in settings.INSTALLED_APPS
    return "django_tasks" if is_chosen or not has_own else "django.tasks"


PACKAGE: Final = _package()
_IS_BACKPORT: Final = PACKAGE == "django_tasks"

base: Any = import_module(f"{PACKAGE}.base")
signals: Any = import_module(f"{PACKAGE}.signals")
exceptions: Any = import_module(f"{PACKAGE}.exceptions")
task_backends: Any = import_module(PACKAGE).task_backends
BaseTaskBackend: Any = import_module(f"{PACKAGE}.backends.base").BaseTaskBackend
# Up to version 0.12, the backport has the longer name.
InvalidTask: Any = getattr(exceptions, "InvalidTask", None) or exceptions.InvalidTaskError
normalize_json: Any = import_module("django_tasks.utils" if _IS_BACKPORT else "django.utils.json").normalize_json
