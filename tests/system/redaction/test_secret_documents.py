"""The values inside a secret that is a JSON document are masked too."""

import json
import os
import subprocess

import pytest

from peercron.system.redaction.masking import Mask

KEY_LINES = ["MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSj", "AgEAAoIBAQC7VJTUt9Us8cKjMzEfYyjiWA4R4/M2"]
KEY = "\n".join(["-----BEGIN KEY-----", *KEY_LINES, "-----END KEY-----", ""])
ACCOUNT = {"type": "account", "private_key": KEY, "db": [{"password": 't\u00efg"r', "pin": 4711, "port": 5432}]}


@pytest.mark.processes
@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize("script", ['echo "$DOC"', "echo $DOC", 'printf %b "$DOC"'])
def test_echo_does_not_print_the_key_of_an_account(script, indent):
    document = json.dumps(ACCOUNT, indent=indent)
    done = subprocess.run(
        ["sh", "-c", script], env={"DOC": document, "PATH": os.defpath}, capture_output=True, check=True
    )
    assert all(line.encode() in done.stdout for line in KEY_LINES)
    assert not any(line[:12].encode() in Mask([document]).data(done.stdout) for line in KEY_LINES)


@pytest.mark.parametrize(
    "document",
    [
        json.dumps(ACCOUNT),
        "\ufeff" + json.dumps(ACCOUNT, indent=1).replace("\n", "\r\n"),
        json.dumps({"inner": json.dumps(ACCOUNT)}),
        json.dumps(ACCOUNT).replace("\\n", "\n"),  # as a dotenv file gives it from double quotes
    ],
)
def test_a_value_that_a_script_takes_out_is_masked_and_short_words_stay(document):
    printed = f"+ P='t\u00efg\"r'\n+ echo 4711 {KEY_LINES[1]}\naccount on port 5432"
    assert Mask([document]).text(printed) == "+ P='***'\n+ echo *** ***\naccount on port 5432"


def test_the_lines_of_a_key_with_escaped_line_ends_are_masked():
    assert Mask([KEY.replace("\n", "\\n")]).text(KEY).split() == ["***"] * 4


@pytest.mark.parametrize(
    "secret", ["[" * 60_000, "[" * 900 + "]" * 900, '{"a": 1' + "0" * 9_000 + "}", '["\\ud800 and more"]']
)
def test_an_odd_document_is_masked_as_a_whole(secret):
    assert Mask([secret]).text(secret) == "***"


#: Passwords as JSON has them. Gson escapes "=", and .NET "+" and quotation marks.
SPELLINGS = [r"Qx7w\u003dZk9v\u003d", r"Qx7w\u002BZk9v\u0022", r"Qx7w\"a\\Zk9v", r"Qx7w\t\u00efZk9v", r"Qx7w\/\bZk9v"]
TAKE_OUT = 'P=${DOC#*\\"password\\": \\"}; P=${P%\\", *}'


@pytest.mark.processes
@pytest.mark.parametrize("shell", ["sh", "bash"])
@pytest.mark.parametrize("spelling", SPELLINGS)
@pytest.mark.parametrize("script", ['echo "$DOC"', f"{TAKE_OUT}; set -x; : $P", f'{TAKE_OUT}; echo "$P"'])
def test_a_password_is_masked_however_its_document_escapes_it(shell, spelling, script):
    document = f'{{"password": "{spelling}", "path": "C:\\\\"}}'
    env = {"DOC": document, "PATH": os.defpath}
    printed = subprocess.check_output([shell, "-c", script], env=env, stderr=subprocess.STDOUT)
    masked = Mask([document]).data(printed)
    assert [(part in printed, part in masked) for part in (b"Qx7w", b"Zk9v")] == [(True, False)] * 2


@pytest.mark.processes
@pytest.mark.parametrize("secret", [r"Qx7w\\Zk9v", r"Qx7w\tZk9v", r"Qx7w\0101Zk9v", r"Qx7w\cZk9v", r"Qx7w\nZk9v"])
def test_a_secret_with_backslashes_is_masked_after_echo(secret):
    printed = subprocess.check_output(["sh", "-c", 'echo "$P"'], env={"P": secret, "PATH": os.defpath})
    assert set(Mask([secret]).data(printed).split()) == {b"***"}
