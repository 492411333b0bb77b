"""Under the service, a file that is missing at the start is no wrong setting: its disk may be mounted later."""

from __future__ import annotations

import signal

import pytest
from click.testing import CliRunner

from peercron.cli.root import cli
from peercron.system.config import own_service

NODE = {"PEERCRON_PEERS": "127.0.0.1:7400"}
WORKER = {"PEERCRON_ADDR": "https://127.0.0.1:1"}


@pytest.mark.parametrize(
    ("command", "variables", "code"),
    [
        ("node", NODE | {"PEERCRON_TLS_CERT": "/missing/cert", "PEERCRON_TLS_KEY": "/missing/key"}, 1),
        ("node", NODE | {"PEERCRON_SECRET_FILE": "/missing/secret"}, 1),
        ("node", {"PEERCRON_CONFIG": "/missing/node.toml"}, 1),
        ("node", NODE | {"PEERCRON_PROFILE": "x", "PEERCRON_FIRST_TOKEN": "/missing/token"}, 2),
        ("worker", WORKER | {"PEERCRON_CACERT": "/missing/ca.pem"}, 1),
    ],
)
@pytest.mark.parametrize("unit", ["peercron", ""])
def test_only_a_missing_file_lets_systemd_start_the_service_again(monkeypatch, command, variables, code, unit):
    monkeypatch.setattr(own_service, "own_unit", lambda: unit)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    result = CliRunner().invoke(cli, [command], env=variables)
    assert result.exit_code == (code if unit else 2), result.output
