"""Chats show names, reasons and output as they are. markdown-it reads the messages as CommonMark."""

from __future__ import annotations

import html
import json
import re
from dataclasses import replace

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from markdown_it import MarkdownIt

from peercron.alerts.failures import NotSent, Rejected
from peercron.alerts.message import Message
from peercron.alerts.senders import send
from peercron.alerts.services import discord, slack, teams
from peercron.core.model.alerts import Channel, ChannelKind
from peercron.core.model.task_kinds import Reference, SecretSource
from tests.alerts.test_shortening import failures

LINK = "https://cron.example/#/run/a_b_c"
MARKUP = ["`", "```", "~~", "__init__", "*", "\\", "<!here>", "<b>", "[a](b)", "&amp;", "# ", "> ", " ", "a", "||"]
TEXTS = st.lists(st.sampled_from([*MARKUP, "\n"]), max_size=12).map(lambda parts: f"x{''.join(parts)}x")
TITLES = st.lists(st.sampled_from(MARKUP), max_size=6).map(lambda parts: " ".join(f"[c] {''.join(parts)}".split()))


@settings(max_examples=60, derandomize=True)
@given(TITLES, TEXTS)
@example("[c] job __init__ failed", "x\n```\n__init__.py ```` x")
def test_discord_and_slack_show_the_text_as_one_block_of_code(title, text):
    message = Message("id", title, f"{text}\n{LINK}", url=LINK)
    for body, read in ((discord.body_of(message)["content"], str), (slack.body_of(message)["text"], html.unescape)):
        head, _, rest = body.partition("\n")
        assert rest.count("```") == 2, "these chats end a block also in the middle of a line"
        code, _, link, _ = MarkdownIt().parse(rest)
        assert (code.type, read(code.content).replace("\u200b", "")) == ("fence", f"{text}\n")
        assert link.children[0].attrs == {"href": LINK}
        shown = MarkdownIt().enable("strikethrough").renderInline(head)
        if read is str:
            assert shown == f"<strong>{html.escape(title, quote=False)}</strong>"
        else:
            assert read(read(re.fullmatch("<em><code>(.*)</code></em>", shown)[1])) == title.replace("`", "'")
            assert re.findall("<.*?>", body) == [f"<{LINK}>"]


def test_teams_gets_no_element_that_knows_markdown():
    message = Message("id", "job __init__ failed", f"**a** {{{{DATE(2017-02-14T06:00:00Z)}}}}\n  b\n{LINK}", url=LINK)
    blocks = teams.body_of(message)["attachments"][0]["content"]["body"]
    assert {(block["type"], run["type"]) for block in blocks for run in block["inlines"]} == {
        ("RichTextBlock", "TextRun")
    }
    title, code, link = (block["inlines"][0] for block in blocks)
    assert (title["text"], code["fontType"], link["selectAction"]["url"]) == (message.title, "monospace", LINK)
    assert code["text"] == "**a** {{\u200bDATE(2017-02-14T06:00:00Z)}}\n  b"


@pytest.mark.parametrize("filler", ["😀", "日", '"'])
def test_teams_gets_under_20_kb(filler):
    assert len(json.dumps(teams.body_of(Message("id", "t", filler * 27_000))).encode()) < 20_000


async def test_an_error_in_the_answer_200_of_teams_is_a_failure(receiver, outbox):
    channel, message = Channel(ChannelKind.TEAMS, receiver.url), failures(20)
    failed = "Webhook message delivery failed with error: Microsoft Teams endpoint returned HTTP error {}"
    for status, kind in ((403, NotSent), (400, Rejected)):
        receiver.answers = [(200, failed.format(status))]
        with pytest.raises(NotSent, match=f"HTTP error {status}") as failure:
            await send(outbox, channel, message)
        assert type(failure.value) is kind
    receiver.answers, receiver.pause_s = [(200, failed.format(429)), (200, failed.format(413)), (200, "1")], "0.01"
    assert await send(outbox, channel, replace(message, text="x" * 20_000)) == "HTTP 200: 1"
    assert [len(body) < 14_000 for _, _, body in receiver.got[2:]] == [False, False, True]


async def test_ntfy_gets_its_token_from_a_reference(receiver, outbox, monkeypatch):
    channel = Channel(ChannelKind.NTFY, f"{receiver.url}/cron", token=Reference(SecretSource("env"), "NTFY_TOKEN"))
    with pytest.raises(NotSent, match="token: the node has no variable NTFY_TOKEN"):
        await send(outbox, channel, failures(1))
    monkeypatch.setenv("NTFY_TOKEN", "tk_abc")
    receiver.answers = [(401, "unknown token tk_abc")]
    with pytest.raises(NotSent, match=r"unknown token \(secret\)"):
        await send(outbox, channel, failures(1))
    assert [headers["Authorization"] for _, headers, _ in receiver.got] == ["Bearer tk_abc"]
