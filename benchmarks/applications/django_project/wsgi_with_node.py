"""The WSGI application for Gunicorn. It starts a peercron node, which runs the jobs."""

from __future__ import annotations

import os

from django.core.wsgi import get_wsgi_application

import peercron

application = get_wsgi_application()
peercron.start_in_thread(
    os.environ["BENCHMARK_PEERS"],
    jobs=["benchmarks.applications.django_project.jobs"],
    data_dir=f"{os.environ['BENCHMARK_FOLDER']}/data",
)
