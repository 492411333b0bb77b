"""The dashboard: its files, and the routes that its scripts use."""

from __future__ import annotations

import re
from pathlib import Path

import peercron.dashboard
from peercron.formats.api.dashboard import CONTENT_TYPES
from peercron.http_api.app import ROUTES
from tests.http_api.conftest import Site

FOLDER = Path(peercron.dashboard.__file__).parent
NAMES = sorted(str(path.relative_to(FOLDER)) for path in FOLDER.rglob("*.*") if path.suffix[1:] in CONTENT_TYPES)
SCRIPTS = {name: (FOLDER / name).read_text(encoding="utf-8") for name in NAMES if name.endswith(".js")}
ALL = "\n".join(SCRIPTS.values())


async def test_every_file_is_served_without_a_leader_and_with_an_etag(site: Site) -> None:
    site.node.has_leader = False
    for name in NAMES:
        path = "/" if name == "index.html" else f"/ui/{name}"
        answer = await site.get(path)
        source = (FOLDER / name).read_bytes()
        assert answer.status == 200, name
        if name == "index.html":
            assert (FOLDER / "icons.svg").read_bytes() in answer.body
            assert b'<link rel="modulepreload" href="ui/lib/dom.js">' in answer.body
        else:
            assert answer.body == source, name
        assert answer.headers["Content-Security-Policy"].startswith("default-src 'self';")
        assert answer.headers["X-Content-Type-Options"] == "nosniff"
        assert (answer.headers["Cache-Control"], answer.headers["Vary"]) == ("no-cache", "Accept-Encoding")
        again = await site.get(path, headers={"If-None-Match": answer.headers["ETag"]})
        assert (again.status, again.body, again.headers["ETag"]) == (304, b"", answer.headers["ETag"])


async def test_other_files_are_not_served(site: Site) -> None:
    others = ("other.js", "dashboard.py", "..%2Fapp.py", "", "%2e%2e/dashboard.py", "package.json", "lib/other.js")
    for path in others:
        assert (await site.get(f"/ui/{path}")).status == 404, path


def test_the_page_loads_nothing_from_elsewhere_and_has_no_inline_code() -> None:
    page = (FOLDER / "index.html").read_text(encoding="utf-8")
    named = re.findall(r'(?:src|href)="([^"#]+)"', page)
    assert [name for name in named if name.removeprefix("ui/") not in NAMES and name != "v1/status"] == []
    assert not re.search(r"<style|<script(?![^>]*src=)|\sstyle=|\son\w+=", page)
    assert [path.name for path in FOLDER.glob("*.css") if "url(" in path.read_text(encoding="utf-8")] == []
    assert re.findall(r'(?:\bfrom |\bimport\()"[^.].*\.js"', ALL) == []


def test_the_scripts_never_create_html_or_code_from_text() -> None:
    ways = r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|srcdoc|\beval\b|\bFunction\(|javascript:|DOMParser"
    assert re.findall(ways, ALL) == []


def test_each_path_in_the_scripts_begins_a_route() -> None:
    known = [re.sub(r"\{\w+\}", "{}", route.endpoint.template) for route in ROUTES]
    paths = re.findall(r"[`\"](/v1/(?:[\w/:-]|\$\{part\([^}]*\}+)*)", ALL)
    asked = {re.sub(r"\$\{[^}]*\}+", "{}", path) for path in paths}
    assert len(asked) > 40
    assert sorted(path for path in asked if not any(route.startswith(path) for route in known)) == []


async def test_the_status_names_the_node_and_the_state_lists_its_namespaces(site: Site) -> None:
    assert (await site.get("/v1/status")).json["node"] == "n1"
    for key in ("b/one", "a/one", "a/two"):
        assert (await site.ask("PUT", f"/v1/state/{key}", 1)).status == 200
    await site.ask("DELETE", "/v1/state/b/one")
    assert (await site.get("/v1/state")).json == {"namespaces": [{"namespace": "a", "keys": 2}]}


async def test_the_newest_ledger_entries_can_be_read(site: Site) -> None:
    await site.put_job()
    ids = []
    for _ in range(3):
        ids.append((await site.run_job())["id"])
        await site.node.start_attempt(ids[-1])
        await site.node.finish_attempt(ids[-1])
    newest = (await site.get("/v1/jobs/hello/ledger?last=2")).json["ledger"]
    assert [entry["run"] for entry in newest] == ids[1:]
    assert (await site.get("/v1/jobs/hello/ledger?last=0")).status == 400


async def test_the_oldest_item_of_a_queue_is_never_a_delayed_one(site: Site) -> None:
    await site.ask("POST", "/v1/queues/default/mail/items", {"payload": 1, "delay": "5s"})
    assert (await site.get("/v1/queues/default/mail")).json["oldest_at"] is None
    await site.ask("POST", "/v1/queues/default/mail/items", {"payload": 2})
    assert (await site.get("/v1/queues/default/mail")).json["oldest_at"] == "2027-01-15T08:00:00.000Z"
