"""`service install` keeps each secret of the cluster that stored secrets need."""

import pytest

from peercron.background.secret_reencryption import reencrypt_secrets
from tests.http_api.routes.jobs.test_secrets import NEW, OLD, use_secrets


@pytest.fixture
def host(host, shell):
    settings = shell.node.settings
    host.install(
        "--peers", settings.self_address, "--http", settings.http, "--tls", "", "--secret-file", "-", stdin=OLD
    )
    host.listening.add(settings.http)
    use_secrets(shell.node, OLD)
    shell.ok("secret", "set", "shop/dsn", stdin="hunter2")
    return host


def test_the_old_secret_can_go_only_after_the_new_encryption(host, shell, tmp_path):
    assert "shop/dsn; give the present secret as --second-secret-file" in host.refusal("--secret-file", "-", stdin=NEW)
    (tmp_path / "old").write_bytes(OLD)
    host.install("--secret-file", "-", "--second-secret-file", tmp_path / "old", stdin=NEW)
    use_secrets(shell.node, NEW, OLD)
    assert "1 stored secret would be lost" in host.refusal("--second-secret-file", "")
    shell.node_does(reencrypt_secrets(shell.node))
    assert "stored secret" not in host.install("--second-secret-file", "")


def test_a_node_without_a_leader_still_protects_its_secret(host, shell, monkeypatch):
    monkeypatch.setattr("peercron.cli.service.dropped_secrets.ASK_S", 1.0)
    shell.node.has_leader = False
    assert "would be lost" in host.refusal("--secret-file", "-", stdin=NEW)


def test_the_secret_of_a_stopped_node_can_be_corrected_with_a_warning(host):
    host.listening.clear()
    assert "cannot ask this node" in host.install("--secret-file", "-", stdin=NEW)
