"""The settings of the shop. The benchmark names the folder of the database's socket in an environment variable."""

from __future__ import annotations

import os

SECRET_KEY = "only for this benchmark"
ALLOWED_HOSTS = ["127.0.0.1"]
INSTALLED_APPS = ["shop"]
ROOT_URLCONF = "shop.urls"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": os.environ["BENCHMARK_DATABASE"],
        "NAME": "postgres",
        "USER": "peercron",
    },
}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
TIME_ZONE, USE_TZ = "UTC", True
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"], "level": "WARNING"},
}
#: The deployment changes this line.
RELEASE = 1
