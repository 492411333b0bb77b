"""Each output ends up on two members that stay, and a reader gets it from a whole source."""

import gzip
import os
import shutil
import sqlite3
from base64 import b64encode
from contextlib import closing
from dataclasses import replace
from urllib.parse import quote

import pytest

from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.commands.runs import AttemptFinished
from peercron.core.limits import OUTPUT_SEGMENT_BYTES as MIB
from peercron.core.limits import RUNS_KEPT_PER_JOB
from peercron.core.model.members import Role
from peercron.core.model.runs import AttemptState
from peercron.execution.outputs.checksums import add_checksums
from peercron.execution.outputs.output import Output
from peercron.execution.outputs.retention import prune
from peercron.execution.process_attempts import file_stem
from peercron.formats.api.runs import BATCH_COPIES_MAX, KEEP_OUTPUTS, OutputToKeep
from peercron.http_api.interfaces import BACKGROUND
from peercron.outputs.copies import output_keepers, output_sender
from peercron.outputs.copies.output_keepers import KeeperRequests
from peercron.outputs.copies.output_replicator import BATCHED_BYTES_MAX, CHECK_EVERY_S
from peercron.outputs.copies.output_sender import RECENT_S
from peercron.outputs.search import remainder
from tests.core.builders import info
from tests.http_api.conftest import NOW_MS

TEXT = b"".join(b"line %d\n" % n for n in range(1_000))
LONG = (TEXT * 400)[: 3 * MIB]
SEARCH = "/v1/logs?text=disk&since=2020-01-01T00:00:00Z"


class Members(dict):
    """The sites by their names. Each reads its outputs from its data directory, and copies only when it is told."""

    def __init__(self, start_site, folder):
        self._start_site, self.folder = start_site, folder

    async def add(self, *names):
        for name in names:
            site = self[name] = await self._start_site(name, data_dir=str(self.folder / name))
            site.node.run_log_path = lambda *key, name=name: self._original(name, *key)
            self.state = site.node.state

    def _original(self, name, run_id, token):
        path = self.folder / name / "output" / f"{file_stem(run_id, token)}.log"
        return path if path.exists() and path.stat().st_size else None

    def sender(self, name):
        return self[name].app[BACKGROUND].output_sender

    async def do(self, command):
        await next(iter(self.values())).node.do(command)

    def remove(self, name):
        del self.state.members[f"id-{name}"], self[name]
        self.state.drained.pop(f"id-{name}", None)
        shutil.rmtree(self.folder / name)

    async def settle(self):
        for name in [*self, *self]:
            await self.sender(name).send_new()

    async def run(self, name, data=TEXT, *, is_reported=True):
        """Let a member write an output. Returns its URL path and its file."""
        site = self[name]
        await site.put_job(f"on-{name}", nodes=[name], guarantee="at_most_once")
        run_id = (await site.run_job(f"on-{name}"))["id"]
        (folder := self.folder / name / "output").mkdir(exist_ok=True)
        output = Output(str(path := folder / f"{file_stem(run_id, await site.node.start_attempt(run_id))}.log"))
        output.write(data)
        output.finish()
        add_checksums(path, was_interrupted=not is_reported)
        os.utime(path, (NOW_MS / 1_000 - 2 * RECENT_S,) * 2)
        if is_reported:
            await site.node.finish_attempt(run_id, output.tail())
        else:
            await self.do(
                AttemptFinished(run_id, int(path.name.partition("-")[0]), AttemptState.LOST, NOW_MS, None, "", "")
            )
        return f"/v1/runs/{quote(run_id, safe='')}/log", path

    def holders(self, path):
        return sorted({each.parent.parent.name for each in self.folder.glob(f"*/output*/{path.name}*")})


@pytest.fixture
async def members(start_site, tmp_path, monkeypatch):
    monkeypatch.setattr(output_sender, "LOOK_EVERY_S", 3_600.0)
    await (made := Members(start_site, tmp_path)).add("n1", "n2", "n3")
    return made


def flip(path, at=20):
    data = bytearray(path.read_bytes())
    data[at] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize("is_drained", [False, True])
async def test_all_outputs_outlive_the_replacement_of_all_members(members, is_drained):
    outputs = [await members.run(f"n{n % 3 + 1}", b"%d\n" % n + TEXT) for n in range(30)]
    await members.settle()
    for old, new in (("n1", "n4"), ("n2", "n5"), ("n3", "n6")):
        await members.add(new)
        if is_drained:
            await members.do(DrainMember(f"id-{old}", drained=True))
            await members.sender(old).send_new()
            assert await members.sender(old).hand_over() == 0
        members.remove(old)
        await members.settle()
        assert min(len(members.holders(path)) for _, path in outputs) == 2
        answers = [(await members[new].get(log)).body for log, _ in outputs]
        assert sum(answer == b"%d\n" % n + TEXT for n, answer in enumerate(answers)) == 30


async def test_a_member_hands_over_only_to_online_members_that_stay(members):
    _, path = await members.run("n1")
    await members.do(OpenSession(info("w", role=Role.WITNESS), 1))
    await members.do(DrainMember("id-n2", drained=True))
    await members.do(ExpireSession("id-n3", 1))
    await members.sender("n1").send_new()
    assert (await members.sender("n1").hand_over(), members.holders(path)) == (1, ["n1", "n2"])
    await members.add("n4")
    await members.sender("n1").send_new()
    assert (await members.sender("n1").hand_over(), members.holders(path)) == (0, ["n1", "n2", "n4"])


async def test_a_member_that_leaves_does_not_rely_on_a_removed_one_that_still_runs(members):
    _, path = await members.run("n1")
    await members.settle()
    members.state.removed[f"id-{members.holders(path)[1]}"] = members.state.index
    await members.do(DrainMember("id-n1", drained=True))
    await members.sender("n1").send_new()
    assert (await members.sender("n1").hand_over(), members.holders(path)) == (0, ["n1", "n2", "n3"])


async def test_a_member_that_leaves_does_not_rely_on_a_damaged_copy(members):
    _, path = await members.run("n1")
    await members.settle()
    (copy,) = members.folder.glob("*/output-copies/*")
    flip(copy, -5)
    await members.do(DrainMember("id-n1", drained=True))
    await members.sender("n1").send_new()
    assert (gzip.decompress(copy.read_bytes()), copy.stat().st_mtime) == (TEXT, path.stat().st_mtime)


@pytest.mark.parametrize("pattern", ["*/output-copies/*", "*/output/*"])
async def test_what_one_member_has_removed_for_a_limit_is_not_copied_again(members, pattern):
    _, path = await members.run("n1")
    await members.settle()
    for file in members.folder.glob(pattern):
        file.unlink()
    for _ in range(2):
        for site in members.values():
            site.clock.advance(CHECK_EVERY_S)
        await members.settle()
        assert len(members.holders(path)) == 1


@pytest.mark.parametrize("reader", ["n1", "n2", "n3"])
async def test_a_reader_goes_on_in_the_copy_and_the_damage_is_repaired(members, reader):
    log, path = await members.run("n1", LONG)
    await members.settle()
    flip(path.with_suffix(".log.1"))
    assert (await members[reader].get(log)).body == LONG
    assert (await members[reader].get(f"{log}?follow=1")).body == LONG
    await members.settle()
    assert [gzip.decompress(each.read_bytes()) == LONG for each in members.folder.glob("*/output-copies/*")] == [
        True
    ] * 2


async def test_a_segment_that_is_lost_everywhere_is_named_and_the_others_are_served(members):
    log, path = await members.run("n1", LONG)
    flip(path.with_suffix(".log.1"))
    cause = "the output is damaged on node n1, and no whole copy is in reach"
    note = f"\n... 1,048,576 bytes before this are missing: {cause} ...\n".encode()
    for site in members.values():
        assert (await site.get(log)).body == LONG[:MIB] + note + LONG[2 * MIB :]
        assert (await site.get(f"{log}/lines")).json["missing"] == cause
        found = (await site.get("/v1/logs?text=nothing&since=2020-01-01T00:00:00Z")).json
        assert found["unsearched"] == ["n1"]


async def test_a_short_file_without_a_checksum_is_found_by_the_replicated_tail(members):
    log, path = await members.run("n1")
    path.with_suffix(".log.times").unlink()
    await members.settle()
    os.truncate(path, 4_096)
    assert [(await site.get(log)).body for site in members.values()] == [TEXT] * 3


async def test_an_unknown_end_is_named_wherever_the_output_is(members):
    log, _ = await members.run("n1", is_reported=False)
    await members.settle()
    for is_removed in (False, True):
        if is_removed:
            members.remove("n1")
        for site in members.values():
            text, _, note = (await site.get(log)).body.rpartition(b"\n... ")
            assert (text, note[:38]) == (TEXT, b"the rest of the output may be missing:")
            page = (await site.get(f"{log}/lines?line=1000")).json
            assert (page["lines"], page["missing"], "end is unknown" in page["lost_end"]) == (["line 999"], "", True)


async def test_an_output_is_found_when_its_member_is_gone_and_only_the_history_has_its_run(members):
    log, _ = await members.run("n1")
    for _ in range(RUNS_KEPT_PER_JOB):
        await members["n1"].node.finish_attempt((await members["n1"].run_job("on-n1"))["id"])
    await members.settle()
    await members.add("n4")
    for gone in ("n1", "n2"):
        members.remove(gone)
        await members.settle()
    assert [(await site.get(log)).body for site in members.values()] == [TEXT] * 2


async def test_a_line_in_two_copies_is_found_once(members):
    await members.run("n1")
    await members.settle()
    members.remove("n1")
    await members.settle()
    found = (await members["n2"].get("/v1/logs?text=line+999&since=2020-01-01T00:00:00Z")).json
    assert [line["line"] for line in found["lines"]] == ["line 999"]


async def forget_runs_of_n1(members):
    for _ in range(RUNS_KEPT_PER_JOB):
        await members["n1"].node.start_attempt(run_id := (await members["n1"].run_job("on-n1"))["id"])
        await members["n1"].node.finish_attempt(run_id)


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize("fate", ["kept", "copied", "offline", "removed", "interrupted", "middle", "full"])
async def test_a_search_names_each_output_that_it_has_left_out(members, fate, is_old):
    await members["n2"].get("/v1/history")
    data = {"middle": LONG, "full": TEXT + b"\n... the rest of the output is lost: No space ...\n"}.get(fate, TEXT)
    _, path = await members.run("n1", data, is_reported=fate != "interrupted")
    if is_old:
        await forget_runs_of_n1(members)
    if fate == "copied":
        await members.settle()
    if fate in ("copied", "offline"):
        await members.do(ExpireSession("id-n1", 1))
        path.unlink()  # the site still answers
    elif fate == "removed":
        prune(path.parent, keep=(), files_max=0, bytes_max=0)
    elif fate == "middle":
        path.with_suffix(".log.1").unlink()
    found, is_whole = (await members["n2"].get(SEARCH)).json, fate in ("kept", "copied")
    assert found["unsearched"] == ([] if is_whole else ["n1"])
    assert {gap["job"] for gap in found["gaps"]} == (set() if is_whole else {"default/on-n1"})
    assert (await members["n2"].get(f"{SEARCH}&job=other")).json["gaps"] == []


@pytest.mark.parametrize("is_copied", [False, True])
async def test_a_search_takes_the_copy_or_the_replicated_tail_of_a_missing_file(members, is_copied):
    _, path = await members.run("n1", b"disk full\n" + TEXT * is_copied)
    if is_copied:
        await members.settle()
    path.unlink()
    found = (await members["n2"].get(SEARCH)).json
    assert ([line["line"] for line in found["lines"]], found["gaps"]) == (["disk full"], [])


@pytest.mark.parametrize("limit", ["REMAINDER_S", "UNREAD_MAX"])
async def test_a_search_says_that_it_has_reached_a_limit(members, monkeypatch, limit):
    _, path = await members.run("n1")
    await members.settle()
    path.unlink()
    monkeypatch.setattr(remainder, limit, 0)
    found = (await members["n2"].get(SEARCH)).json
    assert found["unsearched"]
    assert "out of time" in found["gaps"][0]["why"]


async def unsearched(members):
    return (await members["n2"].get(SEARCH)).json["unsearched"]


@pytest.mark.parametrize("is_copied", [False, True])
async def test_an_older_run_whose_file_is_gone_without_a_record_is_fetched_or_named(members, is_copied):
    await members["n2"].get("/v1/history")
    _, path = await members.run("n1", b"disk full\n")
    await forget_runs_of_n1(members)
    if is_copied:
        await members.settle()
    for file in path.parent.iterdir():
        file.unlink()
    found = (await members["n2"].get(SEARCH)).json
    assert (len(found["lines"]), [gap["outputs"] for gap in found["gaps"]]) == ((1, []) if is_copied else (0, [1]))


async def test_older_silent_runs_are_no_gap_even_if_their_host_is_offline(members):
    await members["n2"].get("/v1/history")
    await members["n1"].put_job("on-n1", nodes=["n1"])
    for _ in range(2):
        await forget_runs_of_n1(members)
    assert await unsearched(members) == []
    await members.do(ExpireSession("id-n1", 1))
    assert await unsearched(members) == []


@pytest.mark.parametrize(("is_full", "kept_s"), [(True, 60), (True, -60), (False, 60)])
async def test_a_run_of_release_0_5_without_a_file_is_named_whatever_the_limits_are(members, is_full, kept_s):
    await members["n2"].get("/v1/history")
    await members["n1"].put_job("on-n1", nodes=["n1"])
    await forget_runs_of_n1(members)
    _, path = await members.run("n1")
    for file in path.parent.iterdir():
        os.utime(file, (NOW_MS / 1_000 + kept_s,) * 2)
    with (path.parent / "ballast").open("wb") as file:
        file.truncate(members["n1"].node.settings.output_bytes_max * is_full)
    assert await unsearched(members) == []
    (_, _, name), *_ = await members["n2"].node.history.ask(lambda db: db.execute("PRAGMA database_list").fetchall())
    with closing(sqlite3.connect(name, isolation_level=None)) as history:
        history.execute("UPDATE runs SET outputs = NULL")
    assert await unsearched(members) == ["n1"]


def keep_copies(members, holders):
    """Give the members copies of the parts of a run that the state has forgotten. `holders`: token -> members."""
    for token, names in holders.items():
        for name in names:
            (folder := members.folder / name / "output-copies").mkdir(parents=True, exist_ok=True)
            (folder / f"{token}-a%2F1.log.gz").write_bytes(gzip.compress(b"disk full\n" * 2))


async def test_equal_lines_of_different_attempts_are_all_found(members):
    keep_copies(members, {7: ["n1", "n2"], 8: ["n2", "n3"], 9: ["n3", "n1"]})
    for site in members.values():
        lines = (await site.get(SEARCH)).json["lines"]
        assert len(lines) == 6
        assert sorted(line["token"] for line in lines) == [7, 7, 8, 8, 9, 9]


async def test_only_names_of_outputs_are_checked(members):
    for names in (["../raft"], ["1-a.log"] * 201, "1-a.log"):
        assert (await members["n1"].ask("POST", "/v1/outputs:check", {"names": names, "damaged": []})).status == 422
    answer = await members["n1"].ask("POST", "/v1/outputs:check", {"names": ["1-a.log"], "damaged": []})
    assert answer.json == {"checked": 1, "whole": [], "damaged": []}


@pytest.fixture
def sent(monkeypatch):
    """The number of copies in each request that carries some."""
    counts, request = [], KeeperRequests._request

    def count(self, method, *rest, **body):
        if number := 1 if method == "PUT" else len(body["json"].get("copies", ())):
            counts.append(number)
        return request(self, method, *rest, **body)

    monkeypatch.setattr(KeeperRequests, "_request", count)
    return counts


@pytest.mark.parametrize("has_route", [True, False])
async def test_short_outputs_go_in_batches_to_a_member_that_takes_them(members, sent, monkeypatch, has_route):
    if not has_route:
        monkeypatch.setattr(output_keepers, "KEEP_OUTPUTS", replace(KEEP_OUTPUTS, path="/v1/outputs:unknown"))
    members.remove("n3")
    paths = [(await members.run("n1", b"%d\n" % n))[1] for n in range(BATCH_COPIES_MAX + 2)]
    await members.settle()
    assert sent == [BATCH_COPIES_MAX, *([2] if has_route else [1] * len(paths))]
    for path in paths:
        copy = members.folder / "n2" / "output-copies" / f"{path.name}.gz"
        assert (gzip.decompress(copy.read_bytes()), copy.stat().st_mtime) == (path.read_bytes(), path.stat().st_mtime)


async def test_a_batch_has_no_output_that_is_long_or_damaged_or_has_an_unknown_end(members, sent):
    members.remove("n3")
    paths = [(await members.run("n1", text))[1] for text in (b"damaged", b"a", b"b", b"x" * (BATCHED_BYTES_MAX + 1))]
    paths.append((await members.run("n1", b"c", is_reported=False))[1])
    flip(paths[0], 0)
    await members.sender("n1").send_new()
    assert (sent, [len(members.holders(path)) for path in paths]) == ([2, 1, 1], [1, 2, 2, 2, 2])


async def test_the_largest_batch_fits_into_a_request_and_no_copy_is_from_the_future(members):
    data = gzip.compress(bytes(BATCHED_BYTES_MAX), 0)
    copies = [OutputToKeep(f"{n:018}-{'a' * 180}.log", data, 2 * NOW_MS) for n in range(BATCH_COPIES_MAX)]
    assert await members.sender("n1").requests.put_all(members.state.members["id-n2"], copies)
    written_ms = [path.stat().st_mtime_ns // 1_000_000 for path in members.folder.glob("n2/output-copies/*")]
    assert written_ms == [members["n2"].clock.wall_ms()] * BATCH_COPIES_MAX


async def test_a_batch_with_an_invalid_copy_is_refused_as_a_whole(members):
    good = {"name": "1-a.log", "base64": b64encode(gzip.compress(b"hi")).decode(), "written_ms": 0}
    for more, status in (
        ([good], 400),
        ([good | {"name": "2-a.log\n"}], 400),
        ([good | {"name": "2-a.log", "base64": "aGk="}], 400),
        ([good | {"name": "../2-a.log"}], 422),
        ([good | {"name": "2-a.log", "written_ms": -1}], 422),
        ([good | {"name": f"{n}-b.log"} for n in range(BATCH_COPIES_MAX)], 422),
    ):
        answer = await members["n1"].ask("POST", KEEP_OUTPUTS.path, {"copies": [good, *more], "holder": "n2"})
        assert (answer.status, list(members.folder.glob("*/output-copies/*"))) == (status, [])


@pytest.mark.parametrize("damaged", [[0], [2], [1, 2], [1, 3], [4], [0, 4]], ids=str)
@pytest.mark.parametrize("reader", ["n1", "n2"])
async def test_the_lines_around_damage_keep_their_numbers(members, reader, damaged):
    each = MIB // 1_024
    log, path = await members.run("n1", b"".join(b"line %-1018d\n" % n for n in range(1, 5 * each + 1)))
    site, numbers = members[reader], [0]
    if reader == "n2":
        await site.get(f"{log}/lines")  # its index is older than the damage
    for n in damaged:
        flip(path.with_suffix(f".log.{n}") if n else path)
    kept = [n + 1 for n in range(5 * each) if n // each not in damaged]
    found = (await site.get(f"{log}/matches?gaps=1&lost=1&text=line")).json
    assert (found["count"], found["missing"], "lost_end" in found) == (len(kept), "", 4 in damaged)
    assert sum(part["lines"] for part in found.get("lost", ())) == kept[-1] - len(kept)
    for _ in range(len(kept) // 256):
        where = f"gaps=1&lost=1&line={numbers[-1] + 1}&limit=256"
        page = (await site.get(f"{log}/lines?{where}")).json
        found = (await site.get(f"{log}/matches?{where}&text=line&onward=1")).json
        assert [int(line[5:]) for line in page["lines"]] == page["numbers"] == [m["line"] for m in found["lines"]]
        numbers += page["numbers"]
    assert numbers[1:] == kept
