"""Any member lists and fetches the backups of all, and nothing else from their folders."""

from __future__ import annotations

import asyncio
import json

import pytest

from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import Scope
from peercron.core.row_copies import replace
from peercron.errors import NoLeader
from peercron.formats.api.credentials import digest_of, fresh_token
from peercron.http_api.interfaces import BACKGROUND
from peercron.http_api.routes.administration import snapshots


@pytest.fixture
async def pair(start_site, tmp_path):
    """Two members, of which the second has a backup."""
    one, two = [await start_site(name, data_dir=str(tmp_path / name)) for name in ("n1", "n2")]
    (tmp_path / "n2" / "identity.json").write_text(json.dumps({"incarnation": "two"}))
    await two.node.do(PutKey("default", "k", b"v"))
    await two.app[BACKGROUND].backups.look()
    (file,) = (tmp_path / "n2" / "backups").iterdir()
    one.node.has_leader = two.node.has_leader = False
    return one, two, file


async def test_a_member_lists_and_fetches_the_backup_of_another_without_a_leader(pair):
    one, _, file = pair
    nodes = (await one.get("/v1/backups")).json["nodes"]
    found = [(each["node"], [row["path"] for row in each["backups"]], each["problem"]) for each in nodes]
    assert found == [("n1", [], ""), ("n2", [str(file)], "")]
    assert (await one.get(f"/v1/backups/{file.name}?node=n2")).body == file.read_bytes()
    assert (await one.get(f"/v1/backups/{file.name}")).status == 404


async def test_the_backups_from_before_a_backup_dir_stay_in_reach(pair, start_site, tmp_path):
    _, _, file = pair
    moved = await start_site("n3", data_dir=str(tmp_path / "n2"), backup_dir=str(share := tmp_path / "share"))
    for problem in ("", f"cannot read {share}: Not a directory"):
        own = (await moved.get("/v1/backups")).json["nodes"][-1]
        assert ([row["path"] for row in own["backups"]], own["problem"]) == ([str(file)], problem)
        assert (await moved.get(f"/v1/backups/{file.name}")).body == file.read_bytes()
        share.touch()


async def test_a_member_names_its_damaged_backup_and_marks_those_of_strangers(pair):
    one, _, file = pair
    members = one.node.state.members
    members["id-n2"] = replace(members["id-n2"], info=replace(members["id-n2"].info, incarnation="two"))
    (foreign := file.with_name("20200101T000000Z-n2-0123abcd.snapshot")).write_bytes(file.read_bytes())
    file.with_name("20200102T000000Z-n2-0123abcd.snapshot").touch()
    own = (await one.get("/v1/backups")).json["nodes"][-1]
    assert {row["name"]: row["by_member"] for row in own["backups"]} == {file.name: True, foreign.name: False}
    assert own["problem"] == ""
    file.write_bytes(b"")
    assert f"{file} is damaged" in (await one.get("/v1/backups")).json["nodes"][-1]["problem"]


async def test_only_backups_are_served(pair):
    one, two, file = pair
    link, text = (file.with_name(file.name.replace("n2", name)) for name in ("link", "text"))
    link.symlink_to(file)
    text.write_text("no snapshot")
    for name in (link.name, text.name, "..%2Fidentity.json", file.name.replace("n2", "n" * 300)):
        assert (await two.get(f"/v1/backups/{name}")).status == 404
        assert (await one.get(f"/v1/backups/{name}?node=n2")).status == 404


@pytest.mark.parametrize("cluster", ["works", "has no leader", "refuses", "hangs"])
async def test_a_save_is_audited_and_needs_no_majority(site, monkeypatch, caplog, cluster):
    token = fresh_token()
    await site.node.do(CreateToken("ops", digest_of(token), (Scope.ADMIN,)))
    index = site.node.state.index
    site.node.has_leader = cluster != "has no leader"
    site.node.fails = NoLeader() if cluster == "refuses" else None
    if cluster == "hangs":
        monkeypatch.setattr(snapshots, "AUDIT_S", 0.01)
        monkeypatch.setattr(site.node, "propose", lambda *_: asyncio.Event().wait())
    with caplog.at_level("INFO"):
        answer = await site.get("/v1/snapshot?consistency=stale", headers={"Authorization": f"Bearer {token}"})
    assert (answer.status, site.node.state.index - index) == (200, cluster == "works")
    assert [(each.what, each.by) for each in caplog.records if each.msg == "changed"] == [
        ("save_snapshot", "token ops")
    ]
