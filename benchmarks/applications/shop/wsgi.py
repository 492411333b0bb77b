"""The WSGI application for Gunicorn, as docs/django.md has it."""

from __future__ import annotations

import os

from django.core.wsgi import get_wsgi_application

import peercron

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
application = get_wsgi_application()
peercron.start_in_thread(jobs=["shop.jobs"], in_process=True)
