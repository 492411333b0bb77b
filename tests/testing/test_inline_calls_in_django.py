"""InlineCalls works in Django's TestCase, also for tasks. Django has global settings, so its tests have a process."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.processes
SUITE = Path(__file__).with_name("django_suite.py")
SETTINGS = """
# Django never closes a database in memory, so that would hide a connection that a run has closed.
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db", "TEST": {"NAME": "test-db"}}}
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth"]
TASKS = {"default": {"BACKEND": "peercron.contrib.django.Backend"}}
"""


def test_the_tests_of_a_project_pass(tmp_path):
    (tmp_path / "settings.py").write_text(SETTINGS, encoding="utf-8")
    (tmp_path / "test_shop.py").write_text(source := SUITE.read_text(encoding="utf-8"), encoding="utf-8")
    command = [sys.executable, "-m", "django", "test", "--settings", "settings"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert f"Ran {len(re.findall('def test_', source))} tests" in done.stderr
