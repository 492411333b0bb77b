"""The Django settings of the project. The benchmark sets the path of the database in an environment variable."""

from __future__ import annotations

from benchmarks.applications.recorded_job_runs import BUSY_S, database

SECRET_KEY = "only for this benchmark"
INSTALLED_APPS = ["benchmarks.applications.django_project"]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": database(), "OPTIONS": {"timeout": BUSY_S}},
}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
TIME_ZONE, USE_TZ = "UTC", True
