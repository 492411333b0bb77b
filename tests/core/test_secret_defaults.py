"""Which defaults of a signature count as secrets."""

import pytest

from peercron.core.secret_defaults import is_secret_default
from peercron.system.redaction.secret_values import may_be_secret

NAMES = ("password", "db_pwd", "Secret", "token", "api_key", "auth", "credentials", "pin", "db_pw", "spin", "db")


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("text", ["tiger", "1234", "True", '["a"]'])
def test_a_name_counts_as_in_an_env_file(name, text):
    assert is_secret_default(name, text) is may_be_secret(name, text)


@pytest.mark.parametrize(
    "text",
    [
        "postgres://ann:tiger@db/shop",
        "redis://:123456@db:6379",
        "ann:123456@db",
        "scott/tiger@orcl",
        "host=db password=tiger",
        "Server=db;Pwd=tiger",
        "https://example.org/?sig=abc",
        "https://example.org/hooks/T0a1b2c3d4",
        "sk_test_0a1b2c3d4e",
        "S3cr3t!pw",
        '{"user": "ann", "password": "tiger"}',
        '{"db": {"pin": 1234}}',
        '[["postgres://ann:tiger@db/shop"]]',
        '{"0a1b2c3d4e": 1}',
    ],
)
def test_a_login_or_a_token_is_a_secret_under_any_name(text):
    assert may_be_secret("target", text)
    assert is_secret_default("target", text)


@pytest.mark.parametrize(
    "text",
    [
        "production",
        "eu-central-1",
        "München Süd",
        "/srv/exports/*.csv",
        "ops@example.org, dev@example.org",
        "postgres://db.example.org:5432/shop",
        "2026-01-02T03:04:05+00:00",
        "1h30m15s",
        "100000000",
        '{"tables": ["customers", "M\\u00fcnchen"], "use_auth": true}',
    ],
)
def test_plain_text_is_no_secret_however_long(text):
    assert not is_secret_default("target", text)


@pytest.mark.parametrize("text", ["", "id", "100"])
def test_a_value_that_is_too_short_to_mask_is_no_secret(text):
    assert not is_secret_default("key", text)
