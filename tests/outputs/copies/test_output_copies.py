"""The outputs of attempts are copied to another node, archived, searched, mailed, and removed in time."""

from __future__ import annotations

import errno
import gzip
import io
import logging
import os
import re
from collections import Counter
from getpass import getuser
from pathlib import Path
from urllib.parse import quote, unquote

import pytest

from peercron.alerts import cron_subject, output_mail
from peercron.alerts.failures import NotSent
from peercron.alerts.message import Message
from peercron.alerts.smtp import Receipt
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.limits import RUNS_KEPT_PER_JOB
from peercron.core.model.members import Role
from peercron.core.model.task_kinds import CommandTask, Container
from peercron.core.queries.runs.lookups import find_run
from peercron.execution.outputs.output import text_tail
from peercron.execution.process_attempts import file_stem
from peercron.formats.outputs.packing import PACKED_BYTES_MAX
from peercron.formats.outputs.short_form import SHORT_BYTES_MAX
from peercron.http_api.interfaces import OUTPUT_COPIES
from peercron.outputs.copies.output_keepers import keepers
from peercron.outputs.copies.output_retention import OutputRetention
from peercron.outputs.copies.output_sender import LOOK_EVERY_S, RECENT_S, OutputSender
from tests.core.builders import cluster, done, info
from tests.http_api.conftest import NOW_MS, Site, StartSite
from tests.system.host.retention_mutant import ageing_by_the_wall_clock

OUTPUT = b"".join(b"line %d\n" % n for n in range(5_000))


async def two_sites(start_site: StartSite, folder: Path) -> tuple[Site, Site]:
    """Return the node that runs the attempts, and another one."""
    owner = await start_site("n1", data_dir=str(folder / "data1"))
    return owner, await start_site("n2", data_dir=str(folder / "data2"))


async def ended_attempt(owner: Site, output: bytes, **table: str) -> str:
    """Run a job on the node `owner`. Returns the URL path of the output."""
    await owner.put_job(nodes=["n1"], shell="report", **table)
    run = await owner.run_job()
    token = await owner.node.start_attempt(run["id"])
    folder = owner.node.settings.data_dir / "output"
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / f"{file_stem(run['id'], token)}.log"
    path.write_bytes(output)
    os.utime(path, (NOW_MS / 1_000, NOW_MS / 1_000))
    await owner.node.finish_attempt(run["id"], text_tail(output))
    return f"/v1/runs/{quote(run['id'], safe='')}/log"


def sender_of(site: Site) -> OutputSender:
    return OutputSender(site.node, site.clock, site.session, None)


def retention_of(site: Site, sender: OutputSender) -> OutputRetention:
    return OutputRetention(site.node, site.clock, site.app[OUTPUT_COPIES].folder, sender.may_be_unsent)


def copies(folder: Path) -> list[bytes]:
    return [gzip.decompress(path.read_bytes()) for path in folder.glob("data?/output-copies/*")]


def remove_files(folder: Path, where: str) -> None:
    for path in folder.glob(f"{where}/*"):
        path.unlink()


async def test_a_lost_nodes_output_is_read_from_its_copy(start_site: StartSite, tmp_path: Path) -> None:
    owner, other = await two_sites(start_site, tmp_path)
    third = await start_site("n3", data_dir=str(tmp_path / "data3"))
    log = await ended_attempt(owner, OUTPUT)
    assert "bytes before this are missing" in (await other.get(log)).text
    await sender_of(owner).send_new()
    assert copies(tmp_path) == [OUTPUT]
    await owner.node.do(ExpireSession("id-n1", 1))
    for site in (other, third):
        answer = await site.get(log)
        assert (answer.body, answer.headers["Peercron-Log"]) == (OUTPUT, "file")
        assert (await site.get(f"{log}?offset=30000")).body == OUTPUT[30_000:]


async def test_an_output_is_copied_only_when_it_is_complete(start_site: StartSite, tmp_path: Path) -> None:
    owner, other = await two_sites(start_site, tmp_path)
    await ended_attempt(owner, OUTPUT)
    run = next(iter(reversed(owner.node.state.recent_runs.values())))
    token = int(next((tmp_path / "data1" / "output").glob(f"*{quote(run, safe='')}*")).name.partition("-")[0])
    owner.node.running.append((run, token))
    sender = sender_of(owner)
    await sender.send_new()
    assert copies(tmp_path) == []
    owner.node.running.clear()
    await other.node.do(ExpireSession("id-n2", 1))
    await sender.send_new()
    assert copies(tmp_path) == [], "no other node is online"
    await other.node.do(OpenSession(other.node.state.members["id-n2"].info, 2))
    await sender.send_new()
    await sender.send_new()
    assert copies(tmp_path) == [OUTPUT]


async def test_the_output_of_a_run_that_only_the_history_knows_is_read_from_any_node(
    start_site: StartSite, tmp_path: Path
) -> None:
    owner, other = await two_sites(start_site, tmp_path)
    third = await start_site("n3", data_dir=str(tmp_path / "data3"))
    log = await ended_attempt(owner, b"short\n")
    await sender_of(owner).send_new()
    for _ in range(RUNS_KEPT_PER_JOB):
        await owner.node.finish_attempt((await owner.run_job())["id"])
    assert find_run(owner.node.state, unquote(log.split("/")[3])) is None
    for folder in ("data1/output", "data?/output-copies"):
        for site in (owner, other, third):
            assert (await site.get(log)).body == b"short\n"
        remove_files(tmp_path, folder)
    assert "no node that is online has kept an output" in (await third.get(log)).text
    assert (await third.get(f"{log}?attempt=2")).status == 404


@pytest.mark.processes
async def test_the_output_of_a_job_is_mailed_once_as_cron_does(
    start_site: StartSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sendmail = tmp_path / "bin" / "sendmail"
    sendmail.parent.mkdir()
    sendmail.write_text(
        f"#!/bin/sh\n[ -e {tmp_path}/up ] || exit 75\necho $@ >> {tmp_path}/mails; cat >> {tmp_path}/mails\n"
    )
    sendmail.chmod(0o755)
    monkeypatch.setenv("PATH", str(sendmail.parent), prepend=":")
    owner, _ = await two_sites(start_site, tmp_path)
    await ended_attempt(owner, b"3 files\n", mailto="ops, me", mailfrom="cron@shop.example")
    sender = sender_of(owner)
    await sender.send_new()
    (tmp_path / "up").touch()
    await sender.send_new()
    await sender.send_new()
    await sender_of(owner).send_new()  # a new sender, as after a restart of the node
    mails = (tmp_path / "mails").read_text()
    assert mails.startswith("-i -f cron@shop.example -- ops me\n")
    assert re.findall(r"Subject: (.*)", mails) == [f"Cron <{getuser()}@n1> report"]
    assert "3 files" in mails


@pytest.mark.parametrize(
    ("container", "text"),
    [
        (Container("app:1"), "app:1"),
        (Container("app:1", ("-c", "report\nclean"), entrypoint="sh"), "app:1 sh -c report"),
    ],
)
def test_the_subject_of_a_container_has_its_image_and_command(container: Container, text: str) -> None:
    assert cron_subject._command_of(CommandTask(container=container)) == text


async def test_a_refused_mail_delays_nothing_else_and_is_retried_less_and_less_often(
    start_site: StartSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tried = 0

    def refuse(*_: object) -> str:
        nonlocal tried
        tried += 1
        raise NotSent("550 no such user")

    def no_name() -> str:
        raise KeyError("getpwuid(): uid not found: 4711")

    monkeypatch.setattr(output_mail, "send_mail", refuse)
    monkeypatch.setattr(cron_subject, "getuser", no_name)
    owner, _ = await two_sites(start_site, tmp_path)
    await ended_attempt(owner, OUTPUT, mailto="nobody")
    sender = sender_of(owner)
    for _ in range(360):
        await sender.send_new()
        owner.clock.advance(LOOK_EVERY_S)
    assert copies(tmp_path) == [OUTPUT]
    assert tried <= 12, "there are at most 12 tries in an hour"


async def test_a_mail_that_waits_is_sent_after_a_restart_or_given_up_after_a_day(
    start_site: StartSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tried = 0

    def refuse(*_: object) -> str:
        nonlocal tried
        tried += 1
        raise NotSent("550 no such user")

    monkeypatch.setattr(output_mail, "send_mail", refuse)
    owner, _ = await two_sites(start_site, tmp_path)
    await ended_attempt(owner, b"3 files\n", mailto="nobody")
    await sender_of(owner).send_new()
    owner.clock.advance(2 * RECENT_S)
    sender = sender_of(owner)  # a new sender, as after a restart of the node
    await sender.send_new()
    assert tried == 2
    for _ in range(48):
        owner.clock.advance(3_600)
        await sender.send_new()
    assert 20 < tried < 30, "after a day, the mail is given up"
    (finding,) = sender.mailer.findings(owner.clock.wall_ms())
    assert (finding.where, finding.what) == (
        "job default/hello",
        "mailing the job's output from n1 has failed for 2d 0h: 550 no such user",
    )
    monkeypatch.setattr(output_mail, "send_mail", lambda *_: Receipt("250 ok"))
    path = next((tmp_path / "data1" / "output").iterdir())
    path.rename(path.with_name(f"9{path.name}"))  # now it is the output of another attempt, which was not mailed yet
    await sender.send_new()
    assert list(sender.mailer.findings(owner.clock.wall_ms())) == []


async def test_mails_that_wait_for_the_mail_server_are_sent_after_a_restart(
    start_site: StartSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tried: list[str] = []

    def fail(_: object, __: object, message: Message, only: object) -> str:
        tried.append(message.text)
        raise ConnectionRefusedError

    monkeypatch.setattr(output_mail, "send_mail", fail)
    owner, _ = await two_sites(start_site, tmp_path)
    for output in (b"first", b"second"):
        await ended_attempt(owner, output, mailto="ops")
    await sender_of(owner).send_new()
    assert len(tried) == 1, "the other mail would fail too"
    owner.clock.advance(2 * RECENT_S)
    monkeypatch.setattr(output_mail, "send_mail", lambda *given: tried.append(given[2].text) or Receipt("ok"))
    await sender_of(owner).send_new()  # a new sender, as after a restart of the node
    assert sorted(tried[1:]) == ["first", "second"]


async def test_a_node_that_starts_on_a_full_disk_mails_each_output_once(
    start_site: StartSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    mailed: list[str] = []
    monkeypatch.setattr(output_mail, "send_mail", lambda *given: mailed.append(given[2].text) or Receipt("ok"))
    owner, _ = await two_sites(start_site, tmp_path)
    await ended_attempt(owner, b"before", mailto="ops")
    await sender_of(owner).send_new()
    monkeypatch.setattr("peercron.outputs.copies.output_mailer.write_atomically", refuse)
    await ended_attempt(owner, b"after", mailto="ops")
    sender = sender_of(owner)
    await sender.send_new()
    assert mailed == ["before", "after"]
    for output in (b"", None):  # the disk has refused the bytes, or the file
        await ended_attempt(owner, b"", mailto="ops")
        path = max((tmp_path / "data1" / "output").iterdir(), key=lambda each: int(each.name.partition("-")[0]))
        if output is None:
            path.unlink()
            owner.node.unwritten[path.name] = b"its end"
        await sender.send_new()
        await sender.send_new()
    assert mailed[2:] == ["... the host could not write the output ...\n", "its end"]


async def test_a_full_disk_is_logged_neither_as_a_crash_nor_as_damage(
    start_site: StartSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    owner, _ = await two_sites(start_site, tmp_path)
    await ended_attempt(owner, b"")
    owner.node.unwritten = dict.fromkeys(os.listdir(tmp_path / "data1" / "output"), b"its end")
    await ended_attempt(owner, OUTPUT)
    sender = sender_of(owner)
    with monkeypatch.context() as full:
        full.setattr("peercron.execution.outputs.copies.make_folders", refuse)
        await sender.send_new()
    assert [each.message for each in caplog.records if each.levelno >= logging.WARNING] == []
    await sender.send_new()
    assert copies(tmp_path) == [OUTPUT]


async def test_zeros_in_the_list_of_mailed_outputs_hide_no_line(start_site: StartSite, tmp_path: Path) -> None:
    owner, _ = await two_sites(start_site, tmp_path)
    (tmp_path / "data1").mkdir(exist_ok=True)
    (tmp_path / "data1" / "mailed-outputs").write_bytes(b"+1-a.log\n" + bytes(9) + b"?2-a.log\n" + bytes(9))
    assert sender_of(owner).mailer.recall({"1-a.log", "2-a.log"}) == {"1-a.log": True, "2-a.log": False}


async def test_a_restart_archives_old_outputs_but_replaces_no_whole_one(start_site: StartSite, tmp_path: Path) -> None:
    owner = await start_site("n1", data_dir=str(tmp_path / "data1"), archive=str(tmp_path / "share"))
    await ended_attempt(owner, OUTPUT)
    owner.clock.advance(2 * RECENT_S)
    await sender_of(owner).send_new()
    (archived,), (original,) = (tmp_path / "share").glob("*/*/*"), (tmp_path / "data1" / "output").iterdir()
    for left in (4_096, 0):
        os.truncate(original, left)
        os.utime(original, (owner.clock.wall_ms() / 1_000,) * 2)
        await sender_of(owner).send_new()
        assert gzip.decompress(archived.read_bytes()) == OUTPUT


async def test_a_line_is_found_once_in_the_outputs_of_all_nodes(start_site: StartSite, tmp_path: Path) -> None:
    owner, other = await two_sites(start_site, tmp_path)
    third = await start_site("n3", data_dir=str(tmp_path / "data3"))
    await ended_attempt(owner, OUTPUT)
    await sender_of(owner).send_new()
    for lost in (False, True):
        if lost:
            await owner.node.do(ExpireSession("id-n1", 1))
        for site in (other, third):
            found = (await site.get("/v1/logs?text=e+4711&job=hel*&since=2020-01-01T00:00:00Z")).json
            assert [(line["job"], line["node"], line["line"]) for line in found["lines"]] == [
                ("default/hello", "n1", "line 4711")
            ]
            assert (found["unsearched"], found["more"]) == ([], False)
    assert (await other.get("/v1/logs?text=line&limit=5&since=2020-01-01T00:00:00Z")).json["more"]
    assert (await other.get("/v1/logs?text=line&job=other")).json["lines"] == []
    assert (await other.get("/v1/logs?text=")).status == 400


async def test_the_copied_output_of_a_forgotten_run_is_searched_only_if_its_node_is_lost(
    start_site: StartSite, tmp_path: Path
) -> None:
    owner, other = await two_sites(start_site, tmp_path)
    for path, data in (("data1/output/7-a%2F1.log", b"disk full\n"), ("data2/output-copies/7-a%2F1.log.gz", b"")):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_bytes(data or gzip.compress(b"disk full\n"))
    search = "/v1/logs?text=disk&since=2020-01-01T00:00:00Z"
    for site in (owner, other):
        assert [line["node"] for line in (await site.get(search)).json["lines"]] == ["n1"]
    await owner.node.do(ExpireSession("id-n1", 1))
    assert [line["node"] for line in (await other.get(search)).json["lines"]] == [""]


async def test_the_archive_has_each_output_and_is_read_if_the_file_is_gone(
    start_site: StartSite, tmp_path: Path
) -> None:
    archive = tmp_path / "share"
    owner = await start_site("n1", data_dir=str(tmp_path / "data1"), archive=str(archive))
    logs = [await ended_attempt(owner, output) for output in (b"short\n", OUTPUT)]
    await sender_of(owner).send_new()
    assert len(list(archive.glob("default/hello/*.log.gz"))) == 2
    for path in (tmp_path / "data1" / "output").iterdir():
        path.unlink()
    assert [(await owner.get(log)).body for log in logs] == [b"short\n", OUTPUT]


@pytest.mark.parametrize("jump_ms", [0, 365 * 86_400_000])
async def test_outputs_and_their_copies_are_removed_after_the_time_that_their_job_sets(
    start_site: StartSite, tmp_path: Path, jump_ms: int
) -> None:
    owner, other = await two_sites(start_site, tmp_path)
    log = await ended_attempt(owner, OUTPUT, keep={"output": "2h"})
    await (sender := sender_of(owner)).send_new()
    for copy in (tmp_path / "data2" / "output-copies").iterdir():
        os.utime(copy, (NOW_MS / 1_000, NOW_MS / 1_000))
    sites = [(site, retention_of(site, sender)) for site in (owner, other)]
    for is_kept in (True, False):
        for site, retention in sites:
            site.clock.advance(90 * 60)
            site.clock.step_wall(jump_ms)
            await retention.remove_old()
            site.clock.step_wall(-jump_ms)
        assert ((await other.get(log)).body == OUTPUT) == is_kept
        assert len(copies(tmp_path)) == is_kept


async def test_the_limits_of_a_job_spare_an_output_until_it_is_mailed(
    start_site: StartSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> Receipt:
        raise ConnectionRefusedError

    owner, _ = await two_sites(start_site, tmp_path)
    await ended_attempt(owner, OUTPUT, mailto="ops", keep={"output": "1h"})
    retention = retention_of(owner, sender := sender_of(owner))
    for send in (refuse, lambda *_: Receipt("250 ok")):
        owner.clock.advance(2 * 3_600 if send is not refuse else 0)
        await retention.remove_old()
        assert os.listdir(tmp_path / "data1" / "output")
        monkeypatch.setattr(output_mail, "send_mail", send)
        await sender.send_new()
    await retention.remove_old()
    assert not os.listdir(tmp_path / "data1" / "output")


async def test_an_output_that_is_removed_before_its_mail_is_reported(
    start_site: StartSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> Receipt:
        raise ConnectionRefusedError

    monkeypatch.setattr(output_mail, "send_mail", refuse)
    owner, _ = await two_sites(start_site, tmp_path)
    await ended_attempt(owner, OUTPUT, mailto="ops")
    await (sender := sender_of(owner)).send_new()
    for path in (tmp_path / "data1" / "output").iterdir():
        path.unlink()
    owner.clock.advance(60)
    await sender.send_new()
    assert "removed before it was mailed" in "".join(each.what for each in sender.mailer.findings(0))


async def test_the_limits_of_a_job_spare_an_output_until_it_is_archived(start_site: StartSite, tmp_path: Path) -> None:
    (archive := tmp_path / "archive").touch()  # a file is in the way
    owner = await start_site("n1", data_dir=str(tmp_path / "data1"), archive=str(archive))
    await ended_attempt(owner, OUTPUT, keep={"output": "1h"})
    retention = retention_of(owner, sender := sender_of(owner))
    await sender.send_new()
    owner.clock.advance(2 * 3_600)
    await retention.remove_old()
    archive.unlink()
    await sender.send_new()
    await retention.remove_old()
    assert [gzip.decompress(path.read_bytes()) for path in archive.rglob("*.gz")] == [OUTPUT]
    assert not os.listdir(tmp_path / "data1" / "output")


async def test_outputs_that_age_by_the_wall_clock_are_found(start_site: StartSite, tmp_path: Path) -> None:
    check = test_outputs_and_their_copies_are_removed_after_the_time_that_their_job_sets
    with ageing_by_the_wall_clock(), pytest.raises(AssertionError):
        await check(start_site, tmp_path, 365 * 86_400_000)


async def test_only_complete_outputs_of_a_limited_size_are_kept(start_site: StartSite, tmp_path: Path) -> None:
    site, _ = await two_sites(start_site, tmp_path)
    good = gzip.compress(b"hi")
    for name, data in (
        ("7-a%252F1.log", good[:-9]),
        ("7-a%252F1.log", b"hi"),
        ("7-a%252F1.log", gzip.compress(bytes(SHORT_BYTES_MAX + 1))),
        ("..%2F7.log", good),
        ("7-a%252F1", good),
    ):
        answer = await site.ask("PUT", f"/v1/outputs/{name}", data)
        assert answer.status == 400, name
    large = io.BytesIO(bytes(PACKED_BYTES_MAX + 1))
    assert (await site.ask("PUT", "/v1/outputs/7-a%252F1.log", data=large)).status == 413
    assert not (tmp_path / "data1").exists() or copies(tmp_path) == []
    assert (await site.ask("PUT", "/v1/outputs/7-a%252F1.log", good)).json == {"bytes": len(good)}


def test_the_copy_of_an_output_is_kept_at_another_site_if_possible() -> None:
    state = cluster()
    for name, site in (("a", "p"), ("b", "p"), ("c", "q"), ("d", "q")):
        done(state, OpenSession(info(name, dc=site), 1))
    done(state, OpenSession(info("w", dc="q", role=Role.WITNESS), 1))
    firsts = Counter(keepers(state, f"7f/{n}", "id-a")[0].info.name for n in range(200))
    assert set(firsts) == {"c", "d"}
    assert min(firsts.values()) > 60
