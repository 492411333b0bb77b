"""Secrets are masked in each usual form, wherever the chunks of a stream end."""

import base64
import html
import json
import os
import random
import shlex
import subprocess
from itertools import pairwise
from urllib.parse import quote, quote_plus

import pytest

from peercron.system.redaction.credentials import shown_address, without_passwords, without_run_tokens
from peercron.system.redaction.masking import PIECE_BYTES_MAX, Mask, MaskedStream

SECRET = 'Zq7x\'Kv9w "Jm3p"/ä&$Rt5y\\Hn8c'
WORDS = ("Zq7x", "Kv9w", "Jm3p", "Rt5y", "Hn8c")


def streamed(mask, chunks):
    stream = MaskedStream(mask)
    return b"".join([*map(stream.feed, chunks), stream.feed(b"", is_last=True)])


@pytest.mark.parametrize(
    "encode",
    [str, repr, json.dumps, shlex.quote, quote, quote_plus, html.escape, lambda text: repr(text.encode())],
)
def test_a_secret_is_masked_as_python_quotes_it(encode):
    masked = Mask([SECRET]).text(f"before {encode(SECRET)} after")
    assert masked.translate(str.maketrans("", "", "'\"")) in ("before *** after", "before b*** after")


@pytest.mark.processes
@pytest.mark.parametrize("shell", ["sh", "bash"])
@pytest.mark.parametrize("script", ['set -x; : "$S"', "export -p", "set", "echo $S", 'printf %q "$S" || echo "$S"'])
def test_a_secret_is_masked_as_shells_quote_it(shell, script):
    secret = SECRET.replace("\\", "")  # the `echo` of dash would read it as an escape
    environment = {"S": secret, "PATH": os.defpath, "LC_ALL": "C.UTF-8"}
    done = subprocess.run([shell, "-c", script], env=environment, capture_output=True, check=False)
    printed = (done.stdout + done.stderr).decode()
    assert all(word in printed for word in WORDS)
    assert not any(word in Mask([secret]).text(printed) for word in WORDS)


@pytest.mark.parametrize("before", ["", "a", "an", "ann:"])
@pytest.mark.parametrize("encode", [base64.b64encode, base64.urlsafe_b64encode])
def test_a_secret_is_masked_inside_base64(before, encode):
    masked = Mask([SECRET]).data(encode(f"{before}{SECRET}!".encode()))
    assert len(masked.replace(b"***", b"")) <= 4 * (len(before) + 2) // 3 + 4


def test_a_long_secret_is_masked_in_the_lines_of_base64():
    secret = random.Random(1).randbytes(200).hex()
    assert len(Mask([secret]).data(base64.encodebytes(secret.encode())).replace(b"***", b"").strip()) == 0


def test_each_line_and_each_password_of_a_secret_is_masked():
    mask = Mask(["first line\nsecond line", "postgres://ann:p%40ssword@db/shop", "host=db password=tiger7 user=ann"])
    assert mask.text("> first line\r\n> second line\r\n") == "> ***\r\n> ***\r\n"
    assert mask.text("p@ssword and tiger7 of ann") == "*** and *** of ann"


def test_a_very_short_secret_is_not_masked():
    assert not Mask(["abc", "", " \n"])


def slowly_masked(secrets, data):
    hidden = {
        at + offset
        for secret in secrets
        for at in range(len(data))
        if data.startswith(secret, at)
        for offset in range(len(secret))
    }
    return "".join(each if at not in hidden else "" if at - 1 in hidden else "***" for at, each in enumerate(data))


def test_overlapping_secrets_are_masked_wherever_the_chunks_end():
    for seed in range(300):
        rng = random.Random(seed)
        secrets = ["".join(rng.choices("xy", k=rng.randint(4, 7))) for _ in range(2)]
        text = "".join(rng.choices("xxyy-", k=60))
        cuts = [0, *sorted(rng.sample(range(60), rng.randint(0, 59))), 60]
        chunks = [text[start:end].encode() for start, end in pairwise(cuts)]
        assert streamed(Mask(secrets), chunks).decode() == slowly_masked(secrets, text), seed


def test_secrets_of_each_length_are_found_at_each_place_of_a_large_chunk():
    rng = random.Random(3)
    secrets = ["".join(rng.choices("GHJKLMNPQR", k=length)) for length in range(4, 20) for _ in range(3)]
    mask, padding = Mask(secrets), "." * 4_096
    for secret in secrets:
        for shift in range(8):
            assert mask.text(f"{padding[shift:]}{secret}").lstrip(".") == "***"
            assert mask.text(f"{padding[:shift]}{secret}{padding}").strip(".") == "***"


def test_a_secret_of_many_pieces_becomes_one_mask_even_byte_by_byte():
    secret = random.Random(2).randbytes(3 * PIECE_BYTES_MAX + 5).hex()
    assert streamed(Mask([secret]), [bytes([each]) for each in f"<{secret}>".encode()]) == b"<***>"


def test_a_stream_holds_back_only_the_beginning_of_a_secret():
    stream = MaskedStream(Mask([SECRET]))
    assert stream.feed(b"step 1\n") == b"step 1\n"
    assert stream.feed(b"see Zq7") == b"see "
    assert stream.feed(b"!\n") == b"Zq7!\n"


def test_a_secret_that_is_cut_off_by_the_end_is_masked():
    assert Mask([SECRET]).text(f"killed at {SECRET[:-3]}") == "killed at ***"


@pytest.mark.parametrize(
    "password", ["hunter2", "hun@ter2", "hun:ter2", "hun/ter2", "12hunter2", "123456", "hun'ter2", 'hun"ter2']
)
def test_the_password_of_a_url_is_hidden(password):
    assert without_passwords(f"at 'http://ann:{password}@db:80/x' now") == "at 'http://ann:***@db:80/x' now"
    assert shown_address(f"http://ann:{password}@db:80/x") == "http://ann:***@db:80/x"
    assert shown_address(f"ann:{password}@db:80") == "ann:***@db:80"


@pytest.mark.parametrize(
    "url", ["http://db:80/a@b", "http://ann@db:80", "http://[::1]:80/@a", "https://db/a:b@c", "http://db:80/?to=a@b"]
)
def test_a_url_without_a_password_stays(url):
    assert without_passwords(url) == shown_address(url) == url


@pytest.mark.parametrize(
    "text",
    [
        '{"url":"http://db:80","to":"ann@shop.example"}',
        '{"url":"http://db","to":"ann@shop.example"}',
        "f('http://db:80','ann@shop.example')",
        "skopeo inspect docker://alpine:3.20@sha256:0a1b",
    ],
)
def test_text_that_only_looks_like_a_password_stays(text):
    assert without_passwords(text) == text


def test_the_token_of_a_run_is_hidden_also_if_it_was_cut():
    token = f"pcr_run_{'3f' * 20}_42_7a/1"
    assert not any("3f3f" in without_run_tokens(part) for part in (token, token[:30], token[5:]))


def test_the_user_before_a_password_may_be_a_mail_address() -> None:
    assert without_passwords("psql pg://ann@corp.example:pw@db/x") == "psql pg://ann@corp.example:***@db/x"
    assert without_passwords(kept := "git+ssh://git@host:org/repo@v1") == kept
