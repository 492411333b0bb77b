"""Commands and programs that name no namespace work with the token of a team, and only in its namespace."""

import asyncio
import json
import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner

import peercron
from peercron.cli.root import cli
from peercron.errors import Refused
from tests.e2e.applications import free_addresses
from tests.e2e.processes import wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected

PROJECT = {
    "mysite/settings.py": """
SECRET_KEY = "example"
INSTALLED_APPS = ["django_tasks", "shop"]
TASKS = {"default": {"BACKEND": "peercron.contrib.django.Backend"}}
""",
    "mysite/wsgi.py": """
import json
import os

import peercron
from django.core.wsgi import get_wsgi_application

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "mysite.settings")
application = get_wsgi_application()
peercron.start_in_thread(jobs=["shop.jobs", "peercron.contrib.django.jobs"], in_process=True)
""",
    "shop/tasks.py": """
from django_tasks import task


@task
def send_welcome(name):
    return f"welcome {name}"
""",
    "shop/jobs.py": """
import peercron


@peercron.cron("0 4 * * *", lock="db")
def clean_up():
    print("cleaned up")


@peercron.job
def send_receipt(number: int):
    return number * 2
""",
    "use.py": """
import threading

import django
import peercron

django.setup()
from shop.jobs import send_receipt
from shop.tasks import send_welcome

print("receipt", send_receipt.enqueue_sync(21).result_sync(60))
result = send_welcome.enqueue("ann")
for _ in range(600):
    if (result := send_welcome.get_result(result.id)).is_finished:
        break
    threading.Event().wait(0.1)
print(result.return_value)
with peercron.SyncClient() as client, client.lock("visits"):
    print("visits", client.state.incr("visits"))
""",
}


class Team:
    """Namespace shop, whose workers are the group web."""

    def __init__(self, fleet):
        self.fleet, voter = fleet, fleet.cluster.nodes[0]
        self.url = f"http://{voter.host}:{voter.http_port}"
        fleet.request("PUT", "/v1/namespaces/shop", {"workers": ["web"]})
        self.ci = self.token("ci", "jobs@shop", "data@shop")

    def token(self, name, *scopes, **more):
        return self.fleet.request("POST", "/v1/tokens", {"name": name, "scopes": scopes, **more})["token"]

    def environ(self, token):
        return {"PATH": os.defpath, "PEERCRON_ADDR": self.url, "PEERCRON_TOKEN": token}

    def __call__(self, *words, stdin=None, status=0):
        result = CliRunner().invoke(cli, words, input=stdin, env=self.environ(self.ci), catch_exceptions=False)
        print("$ peercron", *words, f"\n{result.output}", end="")
        assert result.exit_code == status
        return result.output

    def jobs(self):
        return sorted(job["key"] for job in self.fleet.request("GET", "/v1/jobs")["jobs"])


@pytest.fixture
def team(tmp_path):
    with fleet_in(tmp_path) as fleet:
        yield Team(fleet)


@contextmanager
def process(folder, environ, *words):
    with (folder / "log").open("wb") as log, subprocess.Popen(words, cwd=folder, env=environ, stderr=log) as started:
        try:
            yield started
        finally:
            started.terminate()
            started.wait(60)
            print((folder / "log").read_text())


def test_commands_need_no_namespace(team, tmp_path):
    wait_connected(team.fleet.spawn("web-1"))
    (file := tmp_path / "jobs.toml").write_text(
        '[[jobs]]\nname = "nightly"\nworkers = ["web"]\nlock = "db"\nenv = {DSN = {secret = "dsn"}}\n'
        f"shell = '{sys.executable} -m peercron state incr runs'\n"
    )
    team("secret", "set", "dsn", stdin="postgres://db")
    team("apply", "-f", str(file))
    team("job", "run", "nightly", "--follow")
    assert team("state", "list", "-o", "name") == "runs\n"
    revision = json.loads(team("state", "incr", "runs", "-o", "json"))["revision"]
    assert "runs" in team("state", "watch", "--after", str(revision - 1), "--count", "1")
    assert team("state", "get", "shop:runs") == team("state", "get", "runs")
    team("state", "get", "default:runs", status=1)
    for words in ("job show", "job runs", "job explain", "job pause", "job resume", "job revisions", "run list --job"):
        assert "did you mean" not in team(*words.split(), "nightly")
    assert "did you mean" not in team("alert", "silence", "nightly", "--for", "1h")
    team("job", "move", "nightly", "daily")
    team("queue", "put", "mail", "7")
    assert team("queue", "list", "-o", "name") == "shop/mail\n"
    team("queue", "peek", "mail")
    team("event", "emit", "ready")
    assert team.jobs() == ["shop/daily"]


def test_a_second_import_of_a_crontab_finds_the_jobs_of_the_first(team, tmp_path):
    (file := tmp_path / "crontab").write_text("0 3 * * * /usr/bin/backup\n0 4 * * * /usr/bin/report\n")
    words = "crontab", "import", str(file), "--apply", "--workers", "web"
    team(*words)
    backup, report = team.jobs()
    team("job", "pause", backup)
    assert "0 changed" in team(*words)
    assert team.fleet.request("GET", "/v1/jobs")["jobs"][0]["paused"]
    file.write_text("0 5 * * * /usr/bin/backup\n0 4 * * * /usr/bin/report\n")
    team(*words)
    assert team.jobs() == [backup, report]
    assert "jobs@default" in team(*words, "--namespace", "default", status=1)


async def test_two_spellings_of_a_lock_take_turns_in_the_first_requests_of_a_client(team):
    async with peercron.Client(team.url, token=team.ci) as client:

        async def take_turn(name):
            async with client.lock(name, owner="one"):
                await client.state.incr("turns")

        await asyncio.gather(*map(take_turn, ["db", "shop/db"] * 2))
        assert await client.state.incr("turns") == 5


async def test_the_client_needs_no_namespace(team):
    async with peercron.Client(team.url, token=team.ci) as client:
        for number in range(5):  # later writes take the frame connection
            await client.state.put("stock", number)
        listing = await client.state.list()
        assert [entry.key for entry in listing] == ["stock"]
        assert [entry.key for entry in await client.state.list("shop:")] == ["shop:stock"]
        await client.state.incr("shop:stock")
        assert (await anext(client.state.watch(after=listing.index))).value == 5
        await client.queue("mail").put(1)
        assert (await client.queue("shop/mail").status())["ready"] == 1

        async def take_turn(name):
            async with client.lock(name, owner="one"):
                await client.state.incr("turns")

        await asyncio.gather(*map(take_turn, ["db", "shop/db"] * 2))
        with pytest.raises(Refused, match="permission denied"):
            await client.lock("default/db").acquire()


@pytest.mark.timeout(240)
def test_a_django_application_runs_unchanged(team, tmp_path):
    for name, text in PROJECT.items():
        (path := tmp_path / "app" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        (path.parent / "__init__.py").touch()
    own = team.token("app", "worker", group="web", namespace="shop")
    server = (sys.executable, "-m", "gunicorn", "mysite.wsgi", "--bind", "unix:s", "--no-control-socket")
    with process(tmp_path / "app", team.environ(own) | {"PEERCRON_ROLE": "worker", "HOME": str(tmp_path)}, *server):
        wait_for(lambda: len(team.jobs()) == 3 or "import_refused" in (tmp_path / "app/log").read_text(), "jobs", 90)
        assert team.jobs() == ["shop/clean-up", "shop/django-default", "shop/send-receipt"]
        team("job", "list")
        assert "cleaned up" in team("job", "run", "clean-up", "--follow")
        for visits, token in enumerate([own, team.token("web-server", "data@shop")], 1):
            environ = team.environ(token) | {"DJANGO_SETTINGS_MODULE": "mysite.settings"}
            used = subprocess.run(
                [sys.executable, "use.py"],
                cwd=tmp_path / "app",
                env=environ,
                capture_output=True,
                text=True,
                check=False,
            )
            print(used.stdout, end="")
            assert (used.stdout, used.stderr) == (f"receipt 42\nwelcome ann\nvisits {visits}\n", "")
    assert "ERROR" not in (tmp_path / "app/log").read_text()


@pytest.mark.timeout(120)
def test_an_application_with_apscheduler_runs_unchanged(team, tmp_path):
    (record := tmp_path / "record").touch()
    environ = team.environ(team.token("app", "worker", group="web", namespace="shop"))
    environ |= {"PEERCRON_ROLE": "worker", "RECORD": str(record)}
    (folder := tmp_path / "app").mkdir()
    with process(folder, environ, sys.executable, Path(__file__).with_name("worker_replica_app.py")) as app:
        wanted = ("serves", "tick", "claimed")
        wait_for(lambda: app.poll() or all(word in record.read_text() for word in wanted), "runs of all jobs", 60)
        assert app.poll() is None
    assert {key.partition("/")[0] for key in team.jobs()} == {"shop"}


MOVING = """
import logging, signal, peercron

@peercron.job
def receipt(number: int):
    return number * 2

if __name__ == "__main__":
    logging.basicConfig()
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    peercron.start_in_thread(jobs=[receipt], in_process=True)
    signal.sigwait([signal.SIGTERM])
"""


@pytest.mark.timeout(240)
def test_the_jobs_of_an_application_follow_its_rolling_move_to_another_group(team, tmp_path):
    def replica(group):
        (folder := tmp_path / group).mkdir()
        (folder / "shop.py").write_text(MOVING)
        environ = team.environ(team.token(f"app-{group}", "worker", group=group, namespace="shop"))
        return process(folder, environ | {"PEERCRON_ROLE": "worker"}, sys.executable, "shop.py")

    team.fleet.request("PUT", "/v1/namespaces/shop", {"workers": ["web", "edge"]})
    with replica("web") as old:
        wait_for(team.jobs, "the job", 60)
        with replica("edge"):
            wait_for(lambda: "import_skipped" in (tmp_path / "edge/log").read_text(), "the warning", 60)
            old.terminate()
            team.fleet.request("DELETE", "/v1/tokens/app-web")
            program = [sys.executable, "-c", "import shop; print(shop.receipt.enqueue_sync(21).result_sync(60))"]
            assert subprocess.check_output(program, cwd=tmp_path / "edge", env=team.environ(team.ci)) == b"42\n"
    assert (tmp_path / "edge/log").read_text().count("import_skipped") == 1


HOOKED = """
import asyncio, peercron

@peercron.job
def receipt(): ...

@peercron.around_enqueue
def tell(job, headers):
    print(job)
    try:
        yield
    except peercron.errors.Unreachable:
        print("the hook has seen the error")
"""


@pytest.mark.parametrize("call", ["receipt.enqueue_sync()", "asyncio.run(receipt.enqueue())"])
def test_an_enqueue_hook_gets_the_key_of_the_job_in_the_namespace_of_its_token(team, tmp_path, call):
    def printed(token, **environ):
        command = [sys.executable, "-c", f"from shop import *; {call}"]
        environ = team.environ(token) | environ
        return subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, check=False).stdout

    (tmp_path / "shop.py").write_text(HOOKED)
    assert printed(team.token("web-server", "data@shop")) == "shop/receipt\n"
    assert printed(team.token("of-all", "data")) == "default/receipt\n"
    assert "has seen the error" in printed(team.ci, PEERCRON_ADDR=free_addresses(1)[0])
