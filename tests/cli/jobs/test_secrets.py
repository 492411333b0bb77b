"""peercron secret."""

import json

import pytest

from peercron.core.queries.secrets import ciphertext_of
from peercron.formats.wire.secret_keys import decrypt
from tests.http_api.routes.jobs.test_secrets import NEW, OLD, use_secrets


@pytest.fixture
def shell(shell):
    use_secrets(shell.node, OLD)
    return shell


def test_a_secret_is_set_listed_and_deleted(shell):
    assert "created" in shell.ok("secret", "set", "dsn", stdin="hunter2")
    use_secrets(shell.node, NEW)
    assert shell.ok("secret", "list").splitlines()[1].split()[:3] == ["dsn", "unreadable", "0"]
    assert "changed" in shell.ok("secret", "set", "dsn", stdin="hunter2")
    assert "unreadable" not in shell.ok("secret", "list")
    shell.ok("secret", "set", "shop/dsn", stdin="hunter2")
    shell.ok("secret", "rm", *shell.ok("secret", "list", "-o", "name").split())
    assert shell.node.state.secrets == {}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_value_loses_only_its_last_line_ends(shell, encoding):
    shell.ok("secret", "set", "shop/dsn", stdin=" ü\r\nb \r\n".encode(encoding))
    assert decrypt([OLD], ciphertext_of(shell.node.state, "shop", "dsn"), namespace="shop", name="dsn") == " ü\r\nb "


@pytest.mark.parametrize(
    ("arguments", "stdin"),
    [
        ("dsn hunter2", "x"),
        ("dsn=hunter2", "x"),
        ("a/b/c", "x"),
        ("dsn", "\n"),
        ("dsn", b"hunter2\xff"),
        ("dsn", "hunter2".encode("utf-16-le")),
        ("dsn", "x" * 65_537),
    ],
    ids=range(7),
)
def test_a_mistake_stores_nothing_and_shows_no_value(shell, arguments, stdin):
    result = shell("secret", "set", *arguments.split(), stdin=stdin)
    assert (result.exit_code, "hunter2" in result.output, shell.node.state.secrets) == (2, False, {})


def test_job_add_names_a_stored_secret(shell):
    add = ("job", "add", "shop/dump", "--env", "MODE=full", "--secret", "DSN=dsn", "--shell", "true")
    assert "secret set shop/dsn" in shell(*add).output
    shell.ok("secret", "set", "shop/dsn", stdin="hunter2")
    assert "secret set" not in shell(*add, "--replace").output
    assert json.loads(shell.ok("job", "show", "shop/dump", "-o", "json"))["env"] == {
        "MODE": "full",
        "DSN": {"secret": "dsn"},
    }


@pytest.mark.parametrize(
    ("flags", "advice"),
    [
        ("--secret hunter2", "like DSN=dsn"),
        ("--secret =hunter2", "like DSN=dsn"),
        ("--secret DSN=", "like DSN=dsn"),
        ("--secret DSN=postgres://ann:hunter2@db", "peercron secret set"),
        ("--secret DSN=billing/dsn", "without the namespace"),
        ("--secret DSN=dsn --env DSN=hunter2", "also in --env"),
    ],
)
def test_job_add_refuses_a_wrong_secret_and_shows_no_value(shell, flags, advice):
    result = shell("job", "add", "shop/dump", "--shell", "true", *flags.split())
    assert (result.exit_code, "hunter2" in result.output, shell.node.state.jobs) == (2, False, {})
    assert advice in " ".join(result.output.split())
