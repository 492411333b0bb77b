"""The words of release 0.6.0 still get the commands that carry them out under the service."""

from __future__ import annotations

import pytest

from peercron.formats.service_steps import received
from peercron.system.config.advice_patterns_of_0_6 import steps_in_words
from peercron.system.config.service_steps import Installation, lines_of_finding, step_lines

INSTALL = "sudo peercron service install"
OWN = Installation(data_dir="/srv/a b", identity=("--self", "c:7400"), is_own=True)


def service_steps(advice, service, **more):
    return step_lines(steps_in_words(advice, is_worker=service.is_worker, **more), service)


def commands(advice, service=OWN, **more):
    return [step.partition(": ")[2] for step in service_steps(advice, service, **more)]


@pytest.mark.parametrize(
    ("advice", "command"),
    [
        ("check its disk, then start it again; if it halts again, replace it", "sudo systemctl restart peercron"),
        ("then start this node again; no acknowledged write is lost", "sudo systemctl restart peercron"),
        ("peercron member list    # start c again; if it is gone", "sudo systemctl restart peercron"),
        ("see the log of the node", "sudo journalctl -u peercron"),
        ("install sendmail, or start the node with --smtp HOST:PORT", f"{INSTALL} --smtp HOST:PORT"),
        ("start the node without --durability memory", f"{INSTALL} --durability ''"),
        ("start a, c with --mail-from 'A <a@x>'", f"{INSTALL} --mail-from 'A <a@x>'"),
        ("workers need a secret; start all members with --secret-file", f"{INSTALL} --secret-file -"),
        ("restart these nodes with a larger --runs-max if they can run more", f"{INSTALL} --runs-max N"),
        ("none of --peers is this host: give the address with --self HOST:PORT", f"{INSTALL} --self HOST:PORT"),
        ("it uses TLS, and this node does not (--tls-cert); give all nodes the same --tls", f"{INSTALL} --tls MODE"),
        ("PEERCRON_SEED: there is no file /x", f"{INSTALL} --seed FILE"),
        ("check the disk of --data-dir", "/srv/a b"),
        ("has not joined its cluster yet; start it with --join", f"{INSTALL} --peers '' --join MEMBER --self c:7400"),
    ],
)
def test_an_advice_gets_its_command(advice, command):
    assert commands(advice) == [command]


def test_a_node_joins_anew_with_its_own_folder_and_keeps_the_old_data():
    aside = "sudo systemctl stop peercron && sudo mv -T --backup=numbered '/srv/a b' '/srv/a b'.old"
    assert commands("start it with an empty --data-dir and --join; or see `peercron recover`") == [
        f"{aside} && {INSTALL} --peers '' --join MEMBER --self c:7400 --data-dir '/srv/a b'",
        "sudo systemctl stop peercron && sudo peercron recover --data-dir '/srv/a b'",
    ]
    assert "--join a:7400 " in commands("start the node with an empty --data-dir and --join a:7400")[0]


def test_damaged_data_get_the_command_of_their_advice():
    peers, alone = "peercron recover --from-peers --data-dir /d", "peercron recover --data-dir /d --backup-dir '/a b'"
    assert commands(f"/d is damaged: x; run `{peers}`, then start this node again") == [
        f"sudo {peers} && sudo systemctl restart peercron"
    ]
    assert commands(f"/d is damaged: x; to see what can be saved, run `{alone}`") == [f"sudo {alone}"]


def test_a_worker_gets_its_own_unit():
    advice = "worker w was removed or replaced; to join again, start it with an empty data directory and a token"
    (command,) = commands(advice, Installation(is_worker=True))
    assert command.endswith(f"/var/lib/peercron-worker.old && {INSTALL} --worker --token-file -")


def test_a_step_that_puts_data_aside_names_its_host_unless_it_is_about_this_process():
    advice = received("once c is removed, start it with --join and an empty --data-dir", None)
    (step,) = lines_of_finding("node c", advice, "")
    assert ("only on the host that must start empty" in step, step.endswith("--self c")) == (True, True)


@pytest.mark.parametrize("is_own", [True, False])
def test_a_restart_names_its_host_unless_it_is_about_this_process(is_own):
    steps = service_steps("see its log, and restart it", Installation(is_own=is_own))
    assert ["on its host" in step for step in steps] == [not is_own] * 2


@pytest.mark.parametrize(
    "advice",
    ["peercron member add HOST:PORT --role witness", "the node was restarted", "sudo systemctl restart peercron"],
)
def test_other_advice_gets_no_step(advice):
    assert commands(advice) == []


def test_the_flags_of_a_command_are_no_settings():
    assert commands("give either a FILE with jobs or --cluster", of_command=True) == []
    assert commands("use its name, or start the node with --tls-name NAME", of_command=True) == [
        f"{INSTALL} --tls-name NAME"
    ]
