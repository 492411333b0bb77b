"""The WSGI application for Gunicorn. It runs the jobs with APScheduler, as the APScheduler manual shows."""

from __future__ import annotations

from apscheduler.schedulers.background import BackgroundScheduler
from django.core.wsgi import get_wsgi_application

from benchmarks.applications.recorded_job_runs import nearest_slot

application = get_wsgi_application()
scheduler = BackgroundScheduler()


def expire_carts() -> None:
    record("expire_carts")


scheduler.add_job(expire_carts, "cron", second="*/5")


def sync_stock() -> None:
    record("sync_stock")


scheduler.add_job(sync_stock, "cron", second="*/10")


def send_digests() -> None:
    record("send_digests")


scheduler.add_job(send_digests, "cron", second="*/15")


def record(job: str) -> None:
    from benchmarks.applications.django_project.models import Run

    Run.objects.create(job=job, slot=nearest_slot(job))


scheduler.start()
