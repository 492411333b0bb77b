"""With `-o json`, each command prints JSON. A new command must be added to SCRIPT, or to one of the exceptions."""

from __future__ import annotations

import json
import shlex
from contextlib import closing

import click
from click.testing import CliRunner

from peercron.cli.root import cli
from tests.e2e.processes import Cluster, wait_for
from tests.reserved_ports import free_port

#: Commands that print the user's own bytes, or a file of another format.
RAW = {"job logs", "run logs", "run payload", "state get", "completion"}
#: Commands that run until they are stopped, or that talk to a person.
INTERACTIVE = {
    "node",
    "demo",
    "job edit",
    "service install",
    "service upgrade",
    "service uninstall",
    "service join-command",
}
#: Commands that a cluster of one node refuses. `test_stop_and_confirm_down.py` checks their JSON.
NEED_A_LOST_NODE = {"member confirm-down"}
#: Commands that need a worker. `tests/cli/cluster/test_workers.py` checks their JSON.
NEED_A_WORKER = {"worker show", "worker drain", "worker undrain", "worker remove", "worker confirm-down"}
#: Commands that need --tls auto. `test_pinned_clients.py` checks their JSON.
NEED_TLS = {"authority"}
#: Commands that print one line of JSON for each item of a stream.
STREAMS = {"events", "state watch"}

FILES = {
    "jobs.toml": """
        [[jobs]]
        name = "load"
        schedule = "0 0 1 1 *"
        shell = "echo hello; exit 3"
        [[jobs]]
        name = "publish"
        after = ["load"]
        shell = "sleep 60"
        [[jobs]]
        name = "server"
        mode = "standby"
        schedule = "0 0 1 1 *"
        shell = "sleep 60"
        [[jobs]]
        name = "taker"
        queue = "taken"
        shell = "true"
        [[jobs]]
        name = "sliced"
        mode = "slice"
        slice = "1h"
        every = "1h"
        shell = "true"
    """,
    "crontab": "0 0 1 1 * true\n",
    "days": "sat\n",
    "secret": "s" * 32,
}
#: The commands in the order in which they run. {token} and {id} are fields of the last results that had them.
SCRIPT = """
    version
    config show
    status
    pause
    resume
    reload
    member list
    member add {address} --name n2
    member remove {address} --yes
    member drain n1
    member undrain n1
    member transfer n1
    worker list
    plan -f jobs.toml
    job plan -f jobs.toml
    job apply -f jobs.toml --dry-run
    apply -f jobs.toml
    job apply -f jobs.toml
    job add extra --schedule '0 0 1 1 *' -- true
    job list
    job show load
    job next load
    job export
    job explain load
    job explain load --at 1h
    job check jobs.toml
    job schema
    job simulate jobs.toml
    job simulate --cluster
    job history load
    job slices sliced
    job pause extra
    job resume extra
    job backfill extra --from 2020-01-01T00:00:00Z --to 2020-01-02T00:00:00Z --dry-run
    job pause extra
    job backfill extra --from 2020-01-01T00:00:00Z --to 2020-01-02T00:00:00Z
    backfill list
    backfill show {id}
    backfill cancel {id}
    job failback server
    job revisions extra
    job revisions extra 1
    job revisions extra 1 1
    job rollback extra 1 --yes
    job move extra other
    job move other extra
    job rm extra --yes
    exec true
    job run load
    run show {id}
    run shards {id}
    job runs load
    run list
    run list --since 1h
    logs grep hello
    flow list
    flow show load
    flow retry load --dry-run
    run retry {id} --alone
    flow retry load --from publish
    flow cancel load
    flow dismiss load --all
    job run server
    run cancel {id}
    event emit deployed
    crontab check crontab
    crontab import crontab
    crontab import crontab --dry-run
    crontab import crontab --apply --yes
    calendar set weekend days
    calendar list
    calendar rm weekend
    pool set db 2
    pool list
    pool rm db
    namespace set shop --workers web
    namespace list
    namespace rm shop
    secret set dsn
    secret list
    secret rm dsn
    channel set ops command true
    channel list
    channel test ops
    alert route cluster ops
    alert route cluster
    alert silence load
    alert silence load --for 0s
    alert list
    channel rm ops
    top --once
    report
    doctor
    rewind
    health
    events
    lock acquire db
    lock list
    lock show db
    lock release db {token}
    queue set mail --max-attempts 1
    queue put mail a
    queue put mail b
    queue put mail c
    queue reschedule mail {id} --delay 1h
    queue cancel mail {id}
    queue list
    queue peek mail
    queue get mail
    queue ack mail {token}
    queue get mail
    queue nack mail {token}
    queue replay mail
    queue move mail taker
    queue purge mail --yes
    queue rm mail
    state cas stock 0 1
    state set stock 2
    state put stock 3
    state incr stock
    state list
    state watch --after {revision} --count 1
    state rm stock
    snapshot save saved
    snapshot inspect saved
    snapshot list
    snapshot restore saved --force --yes
    token create admin --scope admin
    token list
    token revoke admin --open
    recover --force-new-cluster --data-dir n1 --confirm peercron
""".strip().splitlines()


def commands_in(group, prefix=""):
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from commands_in(command, f"{prefix}{name} ")
        else:
            yield f"{prefix}{name}"


def command_of(line):
    return next(name for name in commands_in(cli) if f"{line.strip()} ".startswith(f"{name} "))


def test_each_command_is_in_the_script_or_an_exception():
    need_more = NEED_A_LOST_NODE | NEED_A_WORKER | NEED_TLS
    assert {command_of(line) for line in SCRIPT} == set(commands_in(cli)) - RAW - INTERACTIVE - need_more


def test_each_command_prints_json(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    fields = {"address": f"127.0.0.1:{free_port()}"}
    wrong = {}
    with closing(Cluster(tmp_path, size=1, flags=("--secret-file", str(tmp_path / "secret")))) as cluster:
        node = cluster.start()
        environ = {"PEERCRON_ADDR": f"127.0.0.1:{node.http_port}"}
        for line in SCRIPT:
            command = command_of(line)
            if command == "recover":
                node.stop()
            arguments = ["-o", "json", *shlex.split(line.format_map(fields))]
            result = CliRunner().invoke(
                cli, arguments, input="a value" if command == "secret set" else None, env=environ
            )
            try:
                texts = result.stdout.splitlines() if command in STREAMS else [result.stdout]
                printed = [json.loads(text) for text in texts][-1]
            except (ValueError, IndexError):
                wrong[line.strip()] = result.output[:300]
                continue
            if isinstance(printed, dict):
                fields |= {name: printed[name] for name in ("id", "token") if name in printed}
            if command == "state cas":
                fields["revision"] = printed["revision"]
            elif command == "token create":
                environ["PEERCRON_TOKEN"] = printed["token"]
            elif line.strip() in ("job run load", "run retry {id} --alone"):
                wait_for(lambda: all(run["state"] == "failed" for run in cluster.runs("load")), "the run to fail")
    assert wrong == {}
