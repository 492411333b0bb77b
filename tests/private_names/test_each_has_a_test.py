"""Each private name of aiohttp, asyncio and APScheduler that peercron uses has a test in this folder."""

from __future__ import annotations

import re
from importlib import import_module
from pathlib import Path

import pytest

import peercron
from tests.private_names.uses import GUARDED, LIBRARIES, Use, uses_in

#: These uses only look like those of a library's name. The objects are peercron's own, or of another library.
OF_OTHERS = frozenset(
    {
        Use("client/queues.py", "_connection"),
        Use("consensus/", "_t"),
        Use("contrib/django/task_queue.py", "_alias"),
        Use("embedded/node_for_threads.py", "_thread"),
        Use("jobs/calls.py", "_queue"),
        Use("jobs/job_class.py", "_cancelled"),
        Use("jobs/job_class.py", "_instance"),
    }
)


@pytest.fixture(scope="module")
def sources() -> dict[str, str]:
    folder = Path(peercron.__file__).parent
    return {file.relative_to(folder).as_posix(): file.read_text(encoding="utf-8") for file in folder.rglob("*.py")}


@pytest.fixture(scope="module")
def guarded() -> set[Use]:
    for library in LIBRARIES:
        import_module(f"tests.private_names.test_{library}")
    return GUARDED


def test_each_private_name_in_the_source_has_a_test(sources: dict[str, str], guarded: set[Use]) -> None:
    """If this fails, use a public name. If there is none, write a test and give it the decorator `guards`."""
    unguarded = [
        use
        for use in sorted(uses_in(sources))
        if not any(name == use.name and use.path.startswith(path) for path, name in guarded | OF_OTHERS)
    ]
    assert unguarded == []


def test_the_source_still_has_each_listed_name(sources: dict[str, str], guarded: set[Use]) -> None:
    def is_used(use: Use) -> bool:
        word = re.compile(rf"\b{use.name.rpartition('.')[2]}\b")
        return any(word.search(text) for path, text in sources.items() if path.startswith(use.path))

    assert [use for use in sorted(guarded | OF_OTHERS) if not is_used(use)] == []


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("loop._ready.clear()", {"_ready"}),
        ("self._loop._ready.clear()", {"_ready"}),
        ("getattr(request, '_payload_writer', None)", {"_payload_writer"}),
        ("NAMES = ('_pending_jobs',)", {"_pending_jobs"}),
        ("from aiohttp.helpers import reify", {"aiohttp.helpers.reify"}),
        ("import aiohttp.helpers\naiohttp.helpers.reify", {"aiohttp.helpers.reify"}),
        ("from aiohttp import helpers as h\nh.reify", {"aiohttp.helpers.reify"}),
        ("import asyncio\nasyncio.sslproto.SSLProtocol", {"asyncio.sslproto.SSLProtocol"}),
        ("from asyncio import _get_running_loop", {"asyncio._get_running_loop"}),
        ("import asyncio\nclass A(asyncio.Queue[int]):\n def _put(self, item): pass", {"asyncio.Queue", "_put"}),
        (
            "from asyncio import Lock\nclass A(Lock): pass\nclass B(A):\n def f(self): self._waiters, self._mine",
            {"asyncio.Lock", "_waiters"},
        ),
        (
            "from asyncio import Lock\nclass Mixin:\n _locked = True\nclass A(Mixin, Lock): pass",
            {"asyncio.Lock", "_locked"},
        ),
        ("class A:\n __slots__ = ('_ready',)\n def f(self): self._ready, self.__dict__", set()),
        ("import asyncio\nclass A(asyncio.Protocol): pass\nasyncio.subprocess.PIPE", set()),
        ("from aiohttp import web\nweb.Response, other._no_library_has_this, row._replace()", set()),
    ],
)
def test_the_search_finds_each_kind_of_use(text: str, names: set[str]) -> None:
    assert {use.name for use in uses_in({"new.py": text})} == names
