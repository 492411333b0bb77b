"""The steps of an advice become the commands that carry them out under the service."""

from __future__ import annotations

import io
import logging

import pytest

from peercron.daemon import logged_steps
from peercron.daemon.run import HALT_ADVICE, RESTART_ADVICE
from peercron.errors import ConfigError, DataDirInUse, PeercronError, Problem
from peercron.system.config import own_service
from peercron.system.config.service_steps import Installation, lines_of_finding, step_lines
from peercron.system.config.settings import load
from peercron.system.config.worker_settings import load_worker
from peercron.system.host.locked_directory import LockedDirectory
from peercron.system.service_steps import (
    JOIN,
    JOIN_ANEW,
    RECOVER,
    RESTART,
    SEE_DATA_DIR,
    SEE_LOG,
    STOP,
    Action,
    ServiceStep,
    advised,
    change_setting,
    steps_of,
)

INSTALL = "sudo peercron service install"
OWN = Installation(data_dir="/srv/a b", identity=("--self", "c:7400"), is_own=True)
STOPPED = "sudo systemctl stop peercron"
RESTARTED = "sudo systemctl restart peercron"
COMMANDS = {
    SEE_LOG: "sudo journalctl -u peercron",
    RESTART: RESTARTED,
    RESTART.of("worker"): f"{RESTARTED}-worker",
    STOP: STOPPED,
    JOIN: f"{INSTALL} --peers '' --join MEMBER --self c:7400",
    ServiceStep(Action.JOIN, ("--addr", "HOST,HOST"), "worker"): f"{INSTALL} --worker --token-file - --addr HOST,HOST",
    ServiceStep(Action.JOIN_ANEW, ("--join", "a:7400")): (
        f"{STOPPED} && sudo mv -T --backup=numbered '/srv/a b' '/srv/a b'.old && "
        f"{INSTALL} --peers '' --join a:7400 --self c:7400 --data-dir '/srv/a b'"
    ),
    ServiceStep(Action.REMOVE, ("c",)): "sudo peercron member remove c",
    ServiceStep(Action.REMOVE, ("w",), "worker"): "sudo peercron worker remove w",
    change_setting("--runs-max"): f"{INSTALL} --runs-max N",
    change_setting("--durability", ""): f"{INSTALL} --durability ''",
    change_setting("--mail-from", "A <a@x>; $(id)"): f"{INSTALL} --mail-from 'A <a@x>; $(id)'",
    change_setting("--secret-file"): f"{INSTALL} --secret-file -",
    change_setting("--insecure"): f"{INSTALL} --insecure",
    ServiceStep(Action.CHANGE_SETTING): f"{INSTALL} --OPTION VALUE",
    ServiceStep(Action.SEE_SETTINGS, host="b"): "sudo peercron service join-command HOST",
    SEE_DATA_DIR: "/srv/a b",
    RECOVER: f"{STOPPED} && sudo peercron recover --data-dir '/srv/a b'",
    ServiceStep(Action.FORCE_NEW_CLUSTER, ("--role", "voter"), host="b"): (
        f"{STOPPED} && sudo peercron recover --force-new-cluster --data-dir '/srv/a b' && {INSTALL} --role voter"
    ),
    ServiceStep(Action.SEE_DAMAGE, ("--data-dir", "/d")): "sudo peercron recover --data-dir /d",
    ServiceStep(Action.RECOVER_FROM_PEERS, ("--data-dir", "/d")): (
        f"sudo peercron recover --from-peers --data-dir /d && {RESTARTED}"
    ),
}


def commands(lines):
    return [line.partition(": ")[2] for line in lines]


@pytest.mark.parametrize("step", COMMANDS, ids=lambda step: " ".join([step.action, *step.options, step.about]))
def test_a_step_gets_its_command(step):
    assert commands(step_lines([step], OWN)) == [COMMANDS[step]]


def test_each_action_has_an_example():
    assert {step.action for step in COMMANDS} == set(Action)


def test_an_action_or_a_setting_of_a_later_release_gets_no_command():
    assert step_lines([ServiceStep("later"), change_setting("--later")], OWN) == []


def test_a_step_about_the_other_kind_of_process_is_never_about_this_one():
    (line,) = step_lines([JOIN_ANEW.of("worker")], OWN)
    assert "only on the host that must start empty" in line
    assert line.endswith(f"/var/lib/peercron-worker.old && {INSTALL} --worker --token-file -")


@pytest.mark.parametrize("is_own", [True, False])
def test_a_restart_names_its_host_unless_it_is_about_this_process(is_own):
    steps = step_lines([SEE_LOG, RESTART], Installation(is_own=is_own))
    assert ["on its host" in step for step in steps] == [not is_own] * 2


def test_a_finding_gets_its_stated_steps_whatever_its_words_are():
    (line,) = lines_of_finding("node c", advised("see its log, and restart the worker", JOIN_ANEW), "")
    assert line.endswith("--join MEMBER --self c")
    assert lines_of_finding("node c", "see its log, and restart it", "") == []


@pytest.fixture
def own_commands(monkeypatch):
    def of(error, service=OWN):
        monkeypatch.setattr(own_service, "own_installation", lambda: service)
        return commands(own_service.own_steps(error))

    return of


def test_the_last_error_of_the_service_gets_its_stated_steps_whatever_its_words_are(own_commands):
    assert own_commands(PeercronError(advised("any words", RESTART))) == [RESTARTED]
    assert own_commands(PeercronError("see its log, and restart it")) == []
    assert steps_of(HALT_ADVICE) == steps_of(RESTART_ADVICE) == (RESTART,)


def test_a_directory_in_use_asks_to_stop_the_node(own_commands, tmp_path):
    directory = LockedDirectory(tmp_path)
    with pytest.raises(DataDirInUse) as caught:
        LockedDirectory(tmp_path)
    directory.close()
    assert own_commands(caught.value) == [STOPPED]


@pytest.mark.parametrize(
    ("variables", "options"),
    [
        ({"PEERCRON_PROFILE": "x", "PEERCRON_KEEP_HISTORY": "x"}, "--profile NAME"),
        ({"PEERCRON_RUNS_MAX": "0"}, "--role witness"),
        ({"PEERCRON_HTTP": "0.0.0.0:8400"}, "--secret-file -"),
        ({"PEERCRON_TLS": "auto"}, "--secret-file -"),
    ],
)
def test_a_wrong_setting_of_the_service_gets_the_command_that_changes_it(own_commands, variables, options):
    with pytest.raises(ConfigError) as caught:
        load({}, {"PEERCRON_PEERS": "127.0.0.1:7400"} | variables)
    assert own_commands(caught.value) == [f"{INSTALL} {options}"]


def test_a_worker_is_never_told_to_become_a_witness(own_commands):
    with pytest.raises(ConfigError) as caught:
        load_worker({}, {"PEERCRON_ADDR": "https://a:8400", "PEERCRON_RUNS_MAX": "0"})
    assert own_commands(caught.value, Installation(is_worker=True)) == [f"{INSTALL} --worker --runs-max N"]


def test_a_problem_that_is_no_setting_gets_no_command(own_commands):
    assert own_commands(ConfigError([Problem("jobs[0].name", "give --name")])) == []


def test_a_warning_in_the_log_gets_its_stated_steps_whatever_its_words_are(monkeypatch):
    handler = logging.StreamHandler(io.StringIO())
    monkeypatch.setattr(logging.getLogger(), "handlers", [handler])
    monkeypatch.setattr(logged_steps, "own_unit", lambda: "peercron-worker")
    logged_steps.log_service_steps()

    def steps(**fields):
        handler.filter(record := logging.makeLogRecord({"levelno": logging.WARNING, **fields}))
        return commands(record.steps.split("; ")) if hasattr(record, "steps") else None

    stated = steps(reason=advised("why", SEE_LOG.of("member")), advice=advised("any words", RESTART))
    assert stated == ["sudo journalctl -u peercron", f"{RESTARTED}-worker"]
    assert steps(reason="see its log", advice="restart it") is None
