"""A backend for `django.tasks`, and for its backport `django-tasks`.

TASKS = {"default": {"BACKEND": "peercron.contrib.django.Backend"}}                # settings.py
peercron.start_in_thread(jobs=["peercron.contrib.django.jobs"], in_process=True)   # wsgi.py
"""

from peercron.contrib.django.backend import Backend

__all__ = ["Backend"]
