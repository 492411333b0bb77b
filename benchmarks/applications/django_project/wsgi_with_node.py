"""The WSGI application for Gunicorn. Its workers share a peercron node, and run the jobs."""

from __future__ import annotations

import os

from django.core.wsgi import get_wsgi_application

import peercron

application = get_wsgi_application()
peercron.start_in_thread(
    os.environ["BENCHMARK_PEERS"],
    jobs=["benchmarks.applications.django_project.jobs"],
    in_process=True,
    data_dir=f"{os.environ['BENCHMARK_FOLDER']}/data",
)
