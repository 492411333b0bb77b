"""Many problems are one message, which fits the limit of its service."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from functools import cache

import pytest

from peercron.alerts.details import Context
from peercron.alerts.message import Digest, Message, message_of
from peercron.alerts.senders import send
from peercron.alerts.shortening import shortened
from peercron.core.commands.alerts import SetChannel
from peercron.core.commands.runs import RunJob
from peercron.core.model.alerts import Channel, ChannelKind, Notice, NoticeKind, OpenAlert, ProblemKind
from peercron.core.model.policies import Notify
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from tests.alerts.test_senders import REPORT
from tests.core.builders import NOW, cluster, done, finished, only_run, place, put

#: The limits that the services document, and how each counts.
FITS = {
    ChannelKind.SLACK: lambda body: len(json.loads(body)["text"]) <= 4_000,
    ChannelKind.DISCORD: lambda body: len(json.loads(body)["content"].encode("utf-16-le")) <= 4_000,
    ChannelKind.TEAMS: lambda body: len(body) <= 28_000,
    ChannelKind.NTFY: lambda body: len(json.loads(body)["message"].encode()) < 4_096 and len(body) < 8_192,
}


@cache
def failures(count: int, filler: str = "x", *, digest: bool = False) -> Message:
    """Return the message about jobs that fail together. The first 20 have a traceback of 2 KB."""
    state = cluster("a")
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    frames = f"  {filler * (90 // len(filler.encode()))}\n" * 18
    for n in range(min(20, count)):
        put(state, f"import-{n}", trigger=ManualTrigger(), notify=Notify(("ops",)))
        done(state, RunJob(f"default/import-{n}"))
        place(state)
        ended = finished(only_run(state, f"import-{n}"), AttemptState.FAILED)
        done(state, replace(ended, exit_code=1, output_tail=f"{frames}OSError: no route to db{n % 3}\n"))
    notices = [*state.notices["ops"].values()]
    more = [OpenAlert(ProblemKind.FAILED, f"default/import-{n}", NOW, NOW, 1) for n in range(20, count)]
    notices += [Notice(NoticeKind.OPENED, problem, NOW) for problem in more]
    report = Digest(7, REPORT | {"troubles": REPORT["troubles"] * 200}) if digest else None
    return message_of(state, "prod", "ops", dict(enumerate(notices)), report, Context("https://cron.example"))


def accounted_for(text: str) -> tuple[int, int]:
    """Return how many jobs a text names, and how many more it counts. A card of Teams has its text twice."""
    return len(set(re.findall(r"import-\d+", text))), sum(map(int, set(re.findall(r"(?m)^and (\d+) more$", text))))


@pytest.mark.parametrize("kind", FITS)
@pytest.mark.parametrize(("count", "filler"), [(1, "😀"), (1, "<"), (20, "x"), (20, "ü"), (2_000, "x")])
async def test_jobs_that_fail_together_are_one_request_that_names_or_counts_all(receiver, outbox, kind, count, filler):
    await send(outbox, Channel(kind, f"{receiver.url}/topic"), failures(count, filler))
    ((_, _, body),) = receiver.got
    assert FITS[kind](body)
    text = body.decode().replace("\\n", "\n")
    named, more = accounted_for(text)
    assert named + more == count
    assert named >= min(count, 100)
    assert "OSError: no route to db0" in text
    assert "https://cron.example/#/run/" in text


@pytest.mark.parametrize("digest", [False, True])
def test_each_limit_is_kept_and_no_job_is_lost(*, digest: bool) -> None:
    for limit in range(300, 9_000, 97):
        text = shortened(failures(60, digest=digest), lambda text, limit=limit: len(text) <= limit)
        assert len(text) <= limit
        assert sum(accounted_for(text)) == 60
        assert not digest or text.count("failed clean_a") + int(re.findall(r"and (\d+) more trouble", text)[0]) == 200


def test_jobs_with_the_same_error_share_a_line() -> None:
    text = shortened(failures(20), lambda text: len(text) <= 2_000)
    assert re.search(r"\n7 jobs failed: import-1, import-4, [^\n]*import-19\n  OSError: no route to db1\n", text)
