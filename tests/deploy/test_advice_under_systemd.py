"""The commands that peercron advises under the service work as they are printed."""

from __future__ import annotations

import re

import pytest

from tests.deploy import uutils
from tests.deploy.service_hosts import service_host, system_of

pytestmark = [pytest.mark.root, pytest.mark.exhaustive, pytest.mark.timeout(900)]

INSTALL = "/opt/peercron/bin/peercron service install"
#: A second member beside the service.
OTHER = (
    "systemd-run --unit other /opt/peercron/bin/peercron --join cronhost:7400 --self cronhost:7410 --name b --tls auto "
    "--secret-file /etc/peercron/secret --data-dir /root/b --mail-from cron@example.org"
)


@pytest.fixture
def host(systems_folder, tmp_path):
    with service_host(system_of(None, systems_folder), tmp_path / "host") as up:
        up.run(f"{INSTALL} --peers cronhost && peercron job add kept --shell true")
        yield up


def follow(host, printed, purpose, text=""):
    """Run the command that follows the last mention of a purpose. Root needs no sudo."""
    found = re.findall(rf'{purpose}[^:\n]*:\s+(?:peercron:\s+)?(sudo [^\n"]*)', printed)
    assert found, printed
    return host.run(found[-1].replace("sudo ", ""), text)


def last_words(host, unit):
    host.wait_for(f"systemctl is-failed {unit}")
    return host.run(f"journalctl --sync; journalctl -u {unit} -o cat | grep '^peercron: '")


def test_the_data_of_a_lone_voter_moves_only_as_advised(host):
    refused = host.attempt(f"{INSTALL} --data-dir /srv/cron")
    assert refused.returncode == 2, refused.stdout
    follow(host, refused.stdout, "to move the data")
    assert "kept" in host.run("peercron job list --addr cronhost")
    assert "PEERCRON_DATA_DIR=/srv/cron" in host.run("cat /etc/peercron/peercron.env")


def test_a_member_follows_its_advice(host):
    follow(host, host.attempt(f"{INSTALL} --data-dir /srv/cron").stdout, "to move the data")
    follow(host, host.attempt(f"{INSTALL} --data-dir ''").stdout, "copy the data again")
    follow(host, host.attempt(f"{INSTALL} --data-dir /srv/empty --durability memory").stdout, "to start empty")
    host.run(f"{INSTALL} --data-dir /srv/empty --durability memory && peercron job add new --shell true")
    assert "kept" not in host.run("peercron job list")
    follow(host, host.attempt("peercron doctor").stdout, "to change it")

    host.run(OTHER)
    host.wait_for("peercron status | grep '2/2 voters'")
    follow(host, host.attempt("peercron doctor").stdout, "to change it")
    assert "differs" not in host.attempt("peercron doctor").stdout

    host.run("peercron member remove cronhost --yes")
    follow(host, last_words(host, "peercron"), "to join anew")
    host.wait_for("peercron status | grep '2/2 voters'")

    host.run("systemctl kill --signal=KILL other")
    host.wait_for("peercron doctor | grep 'gone for good:'")
    printed = host.attempt("peercron doctor").stdout
    assert "node_started" in follow(host, printed, "to see its log")
    assert "last entry" in follow(host, printed, "gone for good(?=: sudo)")
    recovered = host.run("peercron recover --data-dir /srv/empty --force-new-cluster --confirm peercron")
    follow(host, recovered, "to restart it")
    host.wait_for("peercron job list | grep new")


def test_a_damaged_one_of_two_voters_follows_its_advice(host):
    host.run(OTHER)
    host.wait_for("peercron status | grep '2/2 voters'")
    host.run("peercron job add flipped --shell true && peercron job add later --shell true && systemctl stop peercron")
    host.run("LC_ALL=C sed -i s/flipped/flopped/ /var/lib/peercron/log/*")
    host.attempt("systemctl start peercron")
    printed = last_words(host, "peercron")
    assert "first stop the voter b" in printed
    there, here = (re.findall(rf"`(peercron recover --{flag}[^`]*)`", printed)[-1] for flag in ("force", "from-peers"))
    host.run(f"systemctl stop other; {there.replace('DIR', '/root/b')} --confirm peercron && {OTHER}")
    follow(host, host.run(here), "to restart it")
    host.wait_for("peercron status | grep '2/2 voters'")
    assert {"kept", "flipped", "later"} <= set(host.run("peercron job list").split())


def test_a_worker_follows_its_advice(host):
    created = host.run("peercron token create w --scope worker --group web --out /root/token")
    token = host.run("cat /root/token")
    follow(host, created.replace("HOST,HOST,HOST", "cronhost --name w"), "to join", token)
    follow(host, host.attempt(f"{INSTALL} --worker --data-dir /srv/w").stdout, "to move the data")
    host.run("peercron worker remove w --yes")
    assert "the worker runs: worker w" in follow(host, last_words(host, "peercron-worker"), "to join anew", token)


def test_a_member_that_has_lost_its_data_follows_its_advice_and_is_then_left_alone(host):
    host.run(OTHER)
    host.run(OTHER.replace("other", "third").replace("7410", "7420").replace(" b ", " c ").replace("/b ", "/c "))
    host.wait_for("peercron status | grep '3/3 voters'")
    host.run("peercron token create admin --scope admin --out /root/token")
    host.run("systemctl stop peercron && rm -r /var/lib/peercron")
    host.attempt("systemctl start peercron")
    printed = last_words(host, "peercron")
    on_b = "export PEERCRON_ADDR=https://cronhost:8410 PEERCRON_TOKEN_FILE=/root/token"
    for place, command in re.findall(r"under the service, ([^:]*): (sudo .*)", printed):
        host.run(f"{on_b if 'another member' in place else ':'}; {command.replace('sudo ', '')}")
    host.wait_for("peercron status | grep 'healthy.*3/3 voters'")
    assert "member remove" not in host.attempt("peercron doctor").stdout


@uutils.needs_uutils
def test_the_installation_and_its_advice_work_with_uutils(systems_folder, tmp_path):
    path = f"{uutils.FOLDER}:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    with service_host(system_of(None, systems_folder), tmp_path / "host", PATH=path) as host:
        host.run("useradd --system --groups users --home-dir /nonexistent peercron")
        host.run("echo > /srv/seed.toml && chown root:users /srv/seed.toml && chmod 640 /srv/seed.toml")
        host.run(f"{INSTALL} --peers cronhost --seed /srv/seed.toml --backup-dir /srv/backup")
        assert host.run("stat -c %U /srv/backup /var/lib/peercron-home") == "peercron\npeercron\n"
        host.run(OTHER)
        host.wait_for("peercron status | grep '2/2 voters'")
        host.run("peercron member remove cronhost --yes")
        follow(host, last_words(host, "peercron"), "to join anew")
        host.wait_for("peercron status | grep '2/2 voters'")
