"""The first example of each page runs without the modules and functions of POSIX, as on macOS and on Windows."""

import pytest

from tests.portable.programs import WARNING, examples, run, started, write

pytestmark = pytest.mark.processes

both_systems = pytest.mark.parametrize("platform", ["darwin", "win32"])

#: Runs each job that the program has declared, because most schedules of the examples are hours away.
RUN_JOBS = """
import os, time
import peercron

def run_jobs():
    assert os.path.isdir("peercron-data"), "the program has started no scheduler"
    with peercron.SyncClient() as client:
        for _ in range(600):
            if jobs := [job for job in client.jobs.list() if "schedule" in job]:
                break
            time.sleep(0.05)
        for job in jobs:
            run = client.jobs.run(job["key"])
            for _ in range(600):
                if (state := client.jobs.find_run(run["id"])["state"]) in ("succeeded", "failed"):
                    break
                time.sleep(0.05)
            print(job["name"], state)
"""
SERVE = """
import asyncio, importlib, sys
import httpx

async def main(app):
    async with app.router.lifespan_context(app):
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://shop") as http:
            for route in app.routes:
                if "POST" in route.methods:
                    response = await http.post(route.path.format(**dict.fromkeys(route.param_convertors, 17)))
                    print("POST", route.path, response.status_code)
        await asyncio.sleep(600)

asyncio.run(main(importlib.import_module(sys.argv[1]).app))
"""
SETTINGS = """
SECRET_KEY, USE_TZ = "for the test", True
INSTALLED_APPS = ["django.contrib.sessions", "django_tasks", "shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
TASKS = {"default": {"BACKEND": "peercron.contrib.django.Backend"}}
"""
TASKS = """
from django_tasks import task

@task
def add(a, b):
    return a + b
"""
SITE = """
import time
import mysite.wsgi
from django.core.management import call_command
from run_jobs import run_jobs
from shop.tasks import add

call_command("migrate", verbosity=0)
run_jobs()
result = add.enqueue(2, 3)
for _ in range(600):
    result.refresh()
    if result.is_finished:
        break
    time.sleep(0.05)
print("task returned", result.return_value)
"""


def check(output):
    assert output.count(WARNING) == 1
    assert "Traceback" not in output
    assert " failed" not in output


@pytest.mark.parametrize("platform", ["darwin", "win32"])
def test_the_example_for_users_of_celery_gets_its_results(platform, tmp_path):
    files = examples("from-celery-beat.md")[:2]
    write(tmp_path, files)
    with started(platform, tmp_path, files[1][0]) as program:
        program.wait_for("sent to ann@shop.example")
        if platform == "darwin":  # the second call has a delay
            program.wait_for_exit()
            assert "sent to bob@shop.example" in program.output
    check(program.output)


@both_systems
def test_the_failure_of_the_first_python_job_is_logged_with_its_traceback(platform, tmp_path):
    name, code = examples("python.md")[0]
    write(tmp_path, {name: code})
    with started(platform, tmp_path, name) as program:
        program.wait_for("in check_stock\n    raise RuntimeError")
    assert program.output.count(WARNING) == 1
    assert "job check-stock failed" in program.output


@both_systems
def test_a_fastapi_application_runs_a_call_and_logs_a_failure(platform, tmp_path):
    name, code = examples("fastapi.md")[0]
    write(tmp_path, {name: code, "serve.py": SERVE})
    with started(platform, tmp_path, "serve.py", name.removesuffix(".py"), libraries="fastapi httpx anyio") as program:
        for text in ("POST /orders/{order} 200", "receipts for order 17", "in refresh_prices\n    raise RuntimeError"):
            program.wait_for(text)
    assert program.output.count(WARNING) == 1


@both_systems
def test_the_job_and_a_task_of_a_django_project_run(platform, tmp_path):
    project = {"mysite/settings.py": SETTINGS, "shop/tasks.py": TASKS, "run_jobs.py": RUN_JOBS, "site_.py": SITE}
    write(tmp_path, dict(examples("django.md")[:2]) | project)
    output = run(platform, tmp_path, "site_.py", libraries="django.core.wsgi django.core.management")
    check(output)
    assert "delete-expired-sessions succeeded" in output
    assert "task returned 5" in output


@both_systems
def test_the_example_for_users_of_apscheduler_ticks(platform, tmp_path):
    name, code = examples("from-apscheduler.md")[0]
    write(tmp_path, {name: code})
    with started(platform, tmp_path, name, libraries="tzlocal") as program:
        program.wait_for(f"tick in process {program.process.pid}", times=2)
    check(program.output)
