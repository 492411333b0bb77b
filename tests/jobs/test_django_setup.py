"""Jobs of a Django project can use its models."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.processes

PROJECT = "benchmarks.applications.django_project"


def test_the_apps_of_a_django_project_are_loaded_before_its_jobs(tmp_path: Path) -> None:
    program = f"""
from peercron.jobs import class_loader
print([job["name"] for job in class_loader.document("{PROJECT}.jobs")["jobs"]])
"""
    environ = os.environ | {"DJANGO_SETTINGS_MODULE": f"{PROJECT}.settings", "BENCHMARK_FOLDER": str(tmp_path)}
    done = subprocess.run([sys.executable, "-c", program], env=environ, capture_output=True, text=True, check=False)
    assert done.stdout == "['expire-carts', 'sync-stock', 'send-digests']\n", done.stderr
