"""`plan` says that a form or JSON without a Content-Type goes as application/octet-stream."""

from __future__ import annotations

import pytest

from peercron.core.model.task_kinds import HttpTask
from peercron.previews.job_preview import notes
from tests.core.builders import NOW, cluster, definition


def notes_on(body: bytes, *headers: tuple[str, str]) -> list[str]:
    task = HttpTask("POST", "http://shop/", headers, body)
    return list(notes(cluster("a"), definition(task=task), NOW, new=True))


@pytest.mark.parametrize(
    ("body", "media_type"),
    [
        (b"a=1&b=2", "application/x-www-form-urlencoded"),
        (b"ids[]=1\n", "application/x-www-form-urlencoded"),
        (b' {"a": "b=c"}', "application/json"),
        (b"[1]", "application/json"),
    ],
)
def test_the_note_has_the_missing_header(body: bytes, media_type: str) -> None:
    assert len(found := notes_on(body)) == 1
    assert "application/octet-stream" in found[0]
    assert found[0].endswith(f'in `http`, add headers = {{Content-Type = "{media_type}"}}')
    assert notes_on(body, ("content-type", "text/plain")) == []


@pytest.mark.parametrize("body", [b"", b"go", b"5", b"\xff\x00=", b"a=1\nb=2", b"[" * 60_000], ids=len)
def test_other_bodies_get_no_note(body: bytes) -> None:
    assert notes_on(body) == []
