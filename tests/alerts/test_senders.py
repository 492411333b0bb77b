"""Alerts are sent through each kind of channel. The servers in these tests are real and run on loopback."""

from __future__ import annotations

import asyncio
import hashlib
import hmac
import json
import os
import resource
import threading
from contextlib import nullcontext
from dataclasses import replace
from email import message_from_bytes
from email.policy import default
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import SMTP, Envelope, Session

from peercron.alerts import daemon_threads, mail, senders
from peercron.alerts.failures import MeansMissing
from peercron.alerts.mail import MailSettings
from peercron.alerts.message import Digest, Message, message_of
from peercron.alerts.run_command import run_command
from peercron.alerts.senders import NotSent, Outbox, send
from peercron.core.commands.alerts import SetChannel
from peercron.core.commands.runs import RunJob
from peercron.core.model.alerts import Channel, ChannelKind, Notice, NoticeKind, OpenAlert, ProblemKind
from peercron.core.model.policies import Mode, Notify
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.reasons import coded
from tests.alerts.conftest import Receiver
from tests.core.builders import NOW, cluster, done, finished, only_run, place, put
from tests.polling import until
from tests.reserved_ports import free_port

pytestmark = pytest.mark.usefixtures("idle_time")


def message() -> Message:
    """Return the message about a failed run."""
    state = cluster("a")
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    state.channels["ops"] = replace(state.channels["ops"], told=0)  # the next notice gets number 1
    put(state, "backup", trigger=ManualTrigger(), notify=Notify(("ops",)))
    done(state, RunJob("default/backup"))
    place(state)
    ended = finished(only_run(state, "backup"), AttemptState.FAILED)
    done(state, replace(ended, exit_code=3, reason="exit code 3", output_tail="disk full\x1b[2J\n<!channel>\n"))
    return message_of(state, "prod", "ops", state.notices["ops"])


def with_notices(*notices: Notice) -> Message:
    state = cluster("a")
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    return message_of(state, "prod", "ops", dict(enumerate(notices)))


def test_a_message_says_what_failed_where_and_what_to_do() -> None:
    found = message()
    assert (found.id, found.title) == (f"prod-ops-{NOW}-1", "[prod] job backup failed")
    assert "1 attempt, on a, exit code 3" in found.text
    assert "  disk full\\x1b[2J" in found.text, "the terminal of a reader does not carry out control characters"
    assert "more: peercron run show " in found.text


def test_a_message_about_a_parallel_run_shows_the_output_of_the_node_that_failed() -> None:
    state = cluster("a", "b")
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    put(state, "backup", trigger=ManualTrigger(), mode=Mode.PARALLEL, notify=Notify(("ops",)))
    done(state, RunJob("default/backup"))
    place(state)
    first, second = [run for run in state.runs.values() if run.parent]
    done(state, replace(finished(first, AttemptState.FAILED), exit_code=3, output_tail="disk full"))
    done(state, replace(finished(second), exit_code=0, output_tail="all is well"))
    text = message_of(state, "prod", "ops", state.notices["ops"]).text
    assert "2 attempts, one of them on a, exit code 3\n  disk full\n" in text


def test_a_message_names_the_last_success_and_the_command_that_shows_more() -> None:
    state = cluster("a")
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    put(state, "backup", trigger=ManualTrigger(), notify=Notify(("ops",)))
    for minute, outcome in enumerate((AttemptState.SUCCEEDED, AttemptState.FAILED, AttemptState.SUCCEEDED)):
        done(state, RunJob("default/backup"), NOW + minute * 60_000)
        place(state)
        done(state, finished(only_run(state, "backup"), outcome), NOW + minute * 60_000)
    waiting = state.notices["ops"]
    opened = next(iter(waiting.values()))
    text = message_of(state, "prod", "ops", waiting).text
    assert f"last success: 1970-01-01 00:16 UTC\nmore: peercron run show {opened.problem.run_id}\n\n" in text
    unsuccessful = replace(opened, problem=replace(opened.problem, kind=ProblemKind.NO_SUCCESS, run_id=""))
    assert message_of(state, "prod", "ops", {9: unsuccessful}).text.endswith("\nmore: peercron job explain backup")


def test_the_title_names_a_lost_node_before_the_jobs_that_failed_with_it() -> None:
    (failed,) = message().notices
    state = cluster("a")
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    over = replace(failed, kind=NoticeKind.RECOVERED)
    reminder = replace(failed, kind=NoticeKind.REMINDER, problem=replace(failed.problem, subject="default/old"))
    lost = replace(failed, problem=OpenAlert(ProblemKind.NODE_LOST, "b", NOW, NOW, 1))
    found = message_of(state, "prod", "ops", dict(enumerate((reminder, over, failed, lost))))
    assert found.title == "[prod] node b is lost, and 2 more"
    ended = replace(over, kind=NoticeKind.ENDED, why=coded("over_gone"))
    assert found.notices == (lost, ended, failed, reminder), "the recovery comes before the failure that followed it"


def test_a_message_says_from_when_to_when_a_problem_lasted() -> None:
    found = message()
    state = cluster("a")
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org", timezone="Europe/Berlin"))
    over = replace(found.notices[0], kind=NoticeKind.RECOVERED, at_ms=NOW + 60_000)
    text = message_of(state, "prod", "ops", {2: over}).text
    assert text == (
        "job backup is well again\n"
        "the problem lasted 1m 0s, from 1970-01-01 01:16 Europe/Berlin to 1970-01-01 01:17 Europe/Berlin: exit code 3"
    )


REPORT = {
    "since": "2026-12-17T06:00:00.000Z",
    "until": "2026-12-18T06:00:01.000Z",
    "counts": {"succeeded": 409, "failed": 1, "running": 2},
    "jobs": 38,
    "more": False,
    "troubles": [
        {
            "what": "failed",
            "name": "default/clean_a",
            "at": "2026-12-18T01:04:00.000Z",
            "why": "exit code 1",
            "command": "peercron flow retry 7/1",
            "count": 2,
            "wrong": True,
        }
    ],
}


def test_a_digest_says_how_the_last_day_went() -> None:
    state = cluster("a")
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org", timezone="Europe/Berlin"))
    found = message_of(state, "prod", "ops", {}, Digest(7, REPORT))
    assert (found.id, found.title) == ("prod-ops-digest-7", "[prod] 1 job or node needs attention")
    assert found.text == (
        "Since 2026-12-17 07:00 Europe/Berlin: 410 finished runs of 38 jobs\n"
        "409 succeeded, 1 failed, 2 still running\n\n"
        "failed clean_a (2 times), 2026-12-18 02:04 Europe/Berlin: exit code 1\n  peercron flow retry 7/1"
    )
    well = message_of(state, "prod", "ops", {}, Digest(7, REPORT | {"troubles": []}))
    assert well.title == "[prod] no job or node needs attention"


async def test_an_ntfy_channel_keeps_the_credentials_in_its_url(
    receiver: Receiver, outbox: Outbox, tmp_path: Path
) -> None:
    (tmp_path / "url").write_text(f"{receiver.url.replace('://', '://ops:pass@')}/sub/cron?auth=QmVhcmVy")
    await send(outbox, Channel(ChannelKind.NTFY, file=str(tmp_path / "url")), message())
    ((path, headers, body),) = receiver.got
    assert (path, json.loads(body)["topic"]) == ("/sub?auth=QmVhcmVy", "cron")
    assert headers["Authorization"].startswith("Basic ")


async def test_a_service_that_asks_for_a_long_pause_is_quoted(receiver: Receiver, outbox: Outbox) -> None:
    receiver.status, receiver.text, receiver.pause_s = 429, "slow down", "60"
    with pytest.raises(NotSent, match=r"^HTTP 429: slow down$"):
        await send(outbox, Channel(ChannelKind.WEBHOOK, receiver.url), message())
    assert len(receiver.got) == 1


@pytest.mark.parametrize("retry_after", ["", "soon", "nan", "-1", "Thu, 01 Jan 1970 00:00:00 GMT"])
async def test_a_service_with_too_many_requests_is_tried_again_without_a_valid_pause(
    receiver: Receiver, outbox: Outbox, monkeypatch: pytest.MonkeyPatch, retry_after: str
) -> None:
    monkeypatch.setattr(senders, "PAUSE_S", 0.01)
    monkeypatch.setattr(senders, "PATIENCE_S", 0.025)
    receiver.status, receiver.text, receiver.pause_s = 429, "slow down", retry_after
    with pytest.raises(NotSent, match=r"^HTTP 429: slow down$"):
        await send(outbox, Channel(ChannelKind.WEBHOOK, receiver.url), message())
    assert len(receiver.got) == 3


async def test_errors_never_contain_the_secret_of_the_channel(
    receiver: Receiver, outbox: Outbox, tmp_path: Path
) -> None:
    secret = "T0123456789abcdef"
    for url in (f"{receiver.url}/hooks/{secret}", f"http://127.0.0.1:1/hooks/{secret}", f"http:/{secret}/x"):
        (tmp_path / "url").write_text(url)
        receiver.status, receiver.text = 403, f"no hook {secret} here"
        with pytest.raises(NotSent) as failure:
            await send(outbox, Channel(ChannelKind.SLACK, file=str(tmp_path / "url")), message())
        assert secret not in str(failure.value)


@pytest.mark.parametrize(("kind", "field"), [(ChannelKind.SLACK, "text"), (ChannelKind.TEAMS, "type")])
async def test_a_chat_channel_posts_title_and_text_to_the_url_in_its_file(
    receiver: Receiver, outbox: Outbox, tmp_path: Path, kind: ChannelKind, field: str
) -> None:
    (tmp_path / "url").write_text(f"{receiver.url}/T0/secret\n")
    assert await send(outbox, Channel(kind, file=str(tmp_path / "url")), message()) == "HTTP 200: ok"
    ((path, _, body),) = receiver.got
    assert path == "/T0/secret"
    assert field in json.loads(body)
    assert "job backup failed" in body.decode()


async def test_the_file_of_a_url_may_come_from_windows(receiver, outbox, tmp_path):
    (tmp_path / "url").write_bytes(f'"{receiver.url}/T0/secret"\r\n'.encode("utf-8-sig"))
    await send(outbox, Channel(ChannelKind.SLACK, file=str(tmp_path / "url")), message())
    assert [path for path, _, _ in receiver.got] == ["/T0/secret"]


async def test_the_file_of_a_key_in_utf_16_is_refused(receiver, outbox, tmp_path):
    (tmp_path / "key").write_bytes("R0".encode("utf-16"))
    with pytest.raises(MeansMissing, match="key must be text in UTF-8"):
        await send(outbox, Channel(ChannelKind.PAGERDUTY, receiver.url, str(tmp_path / "key")), message())


async def test_the_file_of_a_key_loses_its_byte_order_mark(receiver, outbox, tmp_path):
    (tmp_path / "key").write_bytes("R0\r\n".encode("utf-8-sig"))
    await send(outbox, Channel(ChannelKind.PAGERDUTY, receiver.url, str(tmp_path / "key")), message())
    assert json.loads(receiver.got[0][2])["routing_key"] == "R0"


@pytest.mark.parametrize(
    ("encoding", "statuses", "keys"),
    [
        ("utf-8-sig", [200], ["\ufeffR0"]),
        ("utf-8-sig", [401, 200], ["\ufeffR0", "R0"]),
        ("utf-8-sig", [403, 403], ["\ufeffR0", "R0"]),
        ("utf-8-sig", [500], ["\ufeffR0"]),
        ("utf-8", [403], ["R0"]),
    ],
)
async def test_the_key_of_a_webhook_keeps_its_mark_unless_refused(receiver, outbox, tmp_path, encoding, statuses, keys):
    (tmp_path / "key").write_bytes("R0\r\n".encode(encoding))
    receiver.answers = [(status, "") for status in statuses]
    with pytest.raises(NotSent, match=f"HTTP {statuses[-1]}") if statuses[-1] != 200 else nullcontext():
        await send(outbox, Channel(ChannelKind.WEBHOOK, receiver.url, str(tmp_path / "key")), message())
    signatures = [f"sha256={hmac.new(key.encode(), receiver.got[0][2], hashlib.sha256).hexdigest()}" for key in keys]
    assert [headers["X-Peercron-Signature-256"] for _, headers, _ in receiver.got] == signatures


async def test_a_webhook_is_signed_and_names_each_notice(receiver: Receiver, outbox: Outbox, tmp_path: Path) -> None:
    (tmp_path / "key").write_text("k\n")
    await send(outbox, Channel(ChannelKind.WEBHOOK, f"{receiver.url}/hook", str(tmp_path / "key")), message())
    ((_, headers, body),) = receiver.got
    assert headers["X-Peercron-Signature-256"] == f"sha256={hmac.new(b'k', body, hashlib.sha256).hexdigest()}"
    assert headers["Idempotency-Key"] == f"prod-ops-{NOW}-1"
    (notice,) = json.loads(body)["notices"]
    assert (notice["what"], notice["subject"], notice["reason"]) == ("opened", "default/backup", "exit code 3")


async def test_pagerduty_closes_the_incident_that_it_has_opened(
    receiver: Receiver, outbox: Outbox, tmp_path: Path
) -> None:
    (tmp_path / "key").write_text("R0")
    found = message()
    (notice,) = found.notices
    over = with_notices(notice, replace(notice, kind=NoticeKind.RECOVERED))
    await send(outbox, Channel(ChannelKind.PAGERDUTY, receiver.url, str(tmp_path / "key")), over)
    first, second = (json.loads(body) for _, _, body in receiver.got)
    assert [first["event_action"], second["event_action"]] == ["trigger", "resolve"]
    assert first["dedup_key"] == second["dedup_key"] == f"failed default/backup {NOW}"


async def test_pagerduty_gets_a_short_key_for_a_job_with_a_long_name(
    receiver: Receiver, outbox: Outbox, tmp_path: Path
) -> None:
    (tmp_path / "key").write_text("R0")
    found = message()
    (notice,) = found.notices
    long = replace(notice, problem=replace(notice.problem, subject=f"{'n' * 128}/{'j' * 128}"))
    for _ in range(2):
        await send(outbox, Channel(ChannelKind.PAGERDUTY, receiver.url, str(tmp_path / "key")), with_notices(long))
    first, second = (json.loads(body)["dedup_key"] for _, _, body in receiver.got)
    assert first == second
    assert len(first) <= 255


async def test_the_error_says_why_a_message_was_not_sent(receiver: Receiver, outbox: Outbox) -> None:
    receiver.status = 404
    with pytest.raises(NotSent, match=r"^HTTP 404: no_such_channel$"):
        await send(outbox, Channel(ChannelKind.WEBHOOK, receiver.url), message())
    with pytest.raises(NotSent, match="there is no regular file"):
        await send(outbox, Channel(ChannelKind.SLACK, file="/nowhere"), message())


@pytest.mark.processes
async def test_a_command_channel_gets_the_message_on_standard_input(outbox: Outbox, tmp_path: Path) -> None:
    shell = f'cat > {tmp_path}/text; echo "$PEERCRON_ALERT_TITLE"'
    assert await send(outbox, Channel(ChannelKind.COMMAND, shell), message()) == "[prod] job backup failed"
    assert "disk full" in (tmp_path / "text").read_text()
    assert (tmp_path / "text").read_text().endswith(message().text + "\n"), "the next message begins on a new line"
    with pytest.raises(NotSent, match=r"^exit code 4: no$"):
        await send(outbox, Channel(ChannelKind.COMMAND, "echo no; exit 4"), message())
    with pytest.raises(NotSent, match=r"^exit code 5$"):
        await send(outbox, Channel(ChannelKind.COMMAND, "exit 5"), message())


class Mailbox:
    """Accepts mail to all addresses except those that begin with `nobody`."""

    def __init__(self) -> None:
        self.mails: list[Any] = []

    async def handle_RCPT(  # noqa: N802 - the name that the library calls
        self, server: SMTP, session: Session, envelope: Envelope, address: str, options: list[str]
    ) -> str:
        if address.startswith("nobody"):
            return "550 5.1.1 no such user here"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server: SMTP, session: Session, envelope: Envelope) -> str:  # noqa: N802 - the name that the library calls
        assert isinstance(envelope.content, bytes)
        self.mails.append(message_from_bytes(envelope.content, policy=default))
        return "250 2.0.0 queued as 7F"


async def test_mail_has_the_same_id_when_it_is_sent_again(outbox: Outbox) -> None:
    mailbox = Mailbox()
    port = free_port()
    server = Controller(mailbox, hostname="127.0.0.1", port=port)
    server.start()
    try:
        box = outbox._replace(mail=MailSettings(f"127.0.0.1:{port}", "peercron@host"))
        for _ in range(2):
            answer = await send(box, Channel(ChannelKind.MAIL, "ops@example.org, me@example.org"), message())
            assert answer == "250 2.0.0 queued as 7F"
        with pytest.raises(NotSent, match=r"^nobody@example.org: 550 5\.1\.1 no such user here$"):
            await send(box, Channel(ChannelKind.MAIL, "nobody@example.org"), message())
    finally:
        server.stop()
    first, second = mailbox.mails
    assert first["Message-ID"] == second["Message-ID"] == f"<prod-ops-{NOW}-1@peercron>"
    assert (first["Subject"], first["To"]) == ("[prod] job backup failed", "ops@example.org, me@example.org")
    assert "disk full" in first.get_content()
    assert first["Date"].datetime.tzinfo is not None


async def test_mail_that_was_accepted_counts_as_sent_however_the_connection_ends(outbox: Outbox) -> None:
    class Rude(Mailbox):
        async def handle_QUIT(self, *_: object) -> str:  # noqa: N802 - the name that the library calls
            return "421 too busy"

    port = free_port()
    server = Controller(Rude(), hostname="127.0.0.1", port=port)
    server.start()
    try:
        box = outbox._replace(mail=MailSettings(f"127.0.0.1:{port}", "peercron@host"))
        assert await send(box, Channel(ChannelKind.MAIL, "ops@example.org"), message()) == "250 2.0.0 queued as 7F"
    finally:
        server.stop()


async def test_output_cannot_mention_a_slack_channel(receiver: Receiver, outbox: Outbox) -> None:
    await send(outbox, Channel(ChannelKind.SLACK, receiver.url), message())
    ((_, _, body),) = receiver.got
    assert "  &lt;!channel&gt;" in json.loads(body)["text"]


async def test_each_incident_of_pagerduty_names_its_own_job(receiver: Receiver, outbox: Outbox, tmp_path: Path) -> None:
    (tmp_path / "key").write_text("R0")
    found = message()
    (notice,) = found.notices
    other = replace(notice, problem=replace(notice.problem, subject="default/report"))
    both = with_notices(notice, other)
    await send(outbox, Channel(ChannelKind.PAGERDUTY, receiver.url, str(tmp_path / "key")), both)
    summaries = [json.loads(body)["payload"]["summary"] for _, _, body in receiver.got]
    assert summaries == ["[prod] job backup failed", "[prod] job report failed"]


@pytest.mark.parametrize(
    "address", ['ops@example.org,,"', ".\\.@[ ", "<,:;x", "ops@example.org me@example.org", "|cat", ","]
)
async def test_mail_to_an_invalid_address_is_refused_with_a_reason(outbox: Outbox, address: str) -> None:
    with pytest.raises(NotSent, match="invalid address"):
        await send(outbox, Channel(ChannelKind.MAIL, address), message())


@pytest.mark.processes
async def test_a_command_that_takes_too_long_is_killed_with_all_processes_that_it_started(
    outbox: Outbox, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(senders, "SEND_S", 0.2)
    with pytest.raises(NotSent, match="no answer"):
        await send(outbox, Channel(ChannelKind.COMMAND, f"sleep 60 & echo $! > {tmp_path}/pid; wait"), message())
    await until(partial(has_ended, int((tmp_path / "pid").read_text())))


def has_ended(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().split()[2] == "Z"
    except OSError:
        return True


@pytest.mark.processes
async def test_a_sendmail_that_hangs_is_a_failure(
    outbox: Outbox, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "sendmail").write_text("#!/bin/sh\nexec sleep 60\n")
    (tmp_path / "sendmail").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(mail, "SERVER_S", 0.1)
    with pytest.raises(NotSent, match="sendmail: not finished within"):
        await send(outbox, Channel(ChannelKind.MAIL, "ops@example.org"), message())


@pytest.mark.processes
async def test_a_command_may_print_much_and_leave_a_process_behind(outbox: Outbox, tmp_path: Path) -> None:
    shell = f"cat > {tmp_path}/got; yes | head -c 50000000; sleep 5 &"
    answer = await asyncio.wait_for(send(outbox, Channel(ChannelKind.COMMAND, shell), message()), 4)
    assert answer == ("y\n" * senders.ANSWER_CHARS_MAX)[: senders.ANSWER_CHARS_MAX]
    assert "job backup failed" in (tmp_path / "got").read_text()


async def test_a_secret_file_that_is_a_pipe_blocks_nothing(outbox: Outbox, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "url")
    with pytest.raises(NotSent, match="there is no regular file"):
        await send(outbox, Channel(ChannelKind.SLACK, file=str(tmp_path / "url")), message())


async def test_a_function_that_hangs_does_not_use_up_the_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(daemon_threads, "_free", threading.BoundedSemaphore(1))
    hangs = threading.Event()
    waiting = asyncio.ensure_future(daemon_threads.in_daemon_thread(hangs.wait))
    await asyncio.sleep(0)
    with pytest.raises(OSError, match="have not ended"):
        await daemon_threads.in_daemon_thread(int)
    hangs.set()
    assert await waiting
    assert await daemon_threads.in_daemon_thread(int, "7") == 7


async def test_a_thread_that_cannot_start_uses_up_no_place(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(daemon_threads, "_free", threading.BoundedSemaphore(1))
    with monkeypatch.context() as patched:
        patched.setattr(threading.Thread, "start", fail)
        with pytest.raises(OSError, match="can't start new thread"):
            await daemon_threads.in_daemon_thread(int)
    assert await daemon_threads.in_daemon_thread(int, "7") == 7


@pytest.mark.processes
def test_a_command_runs_although_the_node_has_many_open_files() -> None:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(4_096, before[1]), before[1]))
    opened = [os.open(os.devnull, os.O_RDONLY) for _ in range(1_100)]
    try:
        assert run_command("echo done", "", "", 100, 10.0) == (0, b"done\n")
    finally:
        for descriptor in opened:
            os.close(descriptor)
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


async def test_one_refused_address_does_not_stop_the_mail_to_the_others(outbox: Outbox) -> None:
    mailbox, port = Mailbox(), free_port()
    server = Controller(mailbox, hostname="127.0.0.1", port=port)
    server.start()
    try:
        box = outbox._replace(mail=MailSettings(f"127.0.0.1:{port}", "peercron@host"))
        answer = await send(box, Channel(ChannelKind.MAIL, "ops@example.org,nobody@example.org"), message())
    finally:
        server.stop()
    assert answer == "250 2.0.0 queued as 7F; not to nobody@example.org: 550 5.1.1 no such user here"
    assert len(mailbox.mails) == 1


@pytest.mark.processes
async def test_a_command_in_the_background_may_print_and_the_answer_names_it(outbox: Outbox, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "go")
    shell = f"cd {tmp_path}; (read _ < go; trap 'echo cut > end; exit' PIPE; echo sending; echo sent > end) &"
    answer = await send(outbox, Channel(ChannelKind.COMMAND, shell), message())
    await asyncio.to_thread((tmp_path / "go").write_text, "\n")
    await until(lambda: (tmp_path / "end").exists() and (tmp_path / "end").read_text())
    assert (tmp_path / "end").read_text() == "sent\n"
    assert "in the background" in answer
    assert await send(outbox, Channel(ChannelKind.COMMAND, "true | true"), message()) == "exit code 0"


@pytest.mark.processes
async def test_a_command_that_is_killed_is_a_failure(outbox: Outbox) -> None:
    with pytest.raises(NotSent, match="exit code -9"):
        await send(outbox, Channel(ChannelKind.COMMAND, "kill -9 $$"), message())


@pytest.mark.processes
@pytest.mark.parametrize("end", ["exit 0", "exit 1", "exit 65", "exit 67", "exit 75", "kill -9 $$"])
async def test_the_words_of_sendmail_are_kept_and_only_exit_code_0_is_a_success(
    outbox: Outbox, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, end: str
) -> None:
    (tmp_path / "sendmail").write_text(f"#!/bin/sh\necho 'postdrop: warning: no pickup' >&2\n{end}\n")
    (tmp_path / "sendmail").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    sending = send(outbox, Channel(ChannelKind.MAIL, "ops@example.org"), message())
    if end == "exit 0":
        assert await sending == "accepted by sendmail: postdrop: warning: no pickup"
    else:
        with pytest.raises(NotSent, match="no pickup"):
            await sending


async def test_a_secret_beyond_its_limit_is_refused_and_not_cut(
    receiver: Receiver, outbox: Outbox, tmp_path: Path
) -> None:
    channel = Channel(ChannelKind.WEBHOOK, receiver.url, str(tmp_path / "key"))
    (tmp_path / "key").write_text("k" * (senders.SECRET_BYTES_MAX + 1))
    with pytest.raises(NotSent, match="longer than"):
        await send(outbox, channel, message())
    (tmp_path / "key").write_text("key\n" + "#" * senders.SECRET_BYTES_MAX)
    assert await send(outbox, channel, message()) == "HTTP 200: ok"


async def test_a_text_that_is_cut_for_pagerduty_shows_it(receiver: Receiver, outbox: Outbox, tmp_path: Path) -> None:
    (tmp_path / "key").write_text("R0")
    channel = Channel(ChannelKind.PAGERDUTY, receiver.url, str(tmp_path / "key"))
    await send(outbox, channel, Message("id", "t" * 2_000, "x" * 50_000))
    payload = json.loads(receiver.got[0][2])["payload"]
    assert (payload["summary"][-2:], payload["custom_details"]["text"][-2:]) == ("t…", "x…")
