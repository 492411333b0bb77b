"""Reads lists of the API page by page, so that commands print the first rows of a long list immediately."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from typing import Any

from peercron.cli.options import Options
from peercron.cli.output import Row
from peercron.formats.api.routes import Route

#: Maximum number of rows to ask for in one request.
PAGE = 1_000


def pages(
    options: Options,
    route: Route[Any],
    key: str,
    filters: Mapping[str, Any] | None = None,
    most: int = sys.maxsize,
    answers: list[Row] | None = None,
) -> Iterator[list[Any]]:
    """Yield the pages of a list of the API, one after another. The first page may be empty.

    `key` is the field of a response that holds the rows. At most `most` rows are yielded in total. If `answers` is
    given, each whole response is appended to it. The caller declares the type of the rows.
    """
    place: dict[str, Any] = {}
    count = 0
    while True:
        page = options.get(route, **{"limit": min(PAGE, most - count)} | dict(filters or {}) | place)
        rows = page[key][: most - count]  # the first page of the history can have more than `limit` rows
        if answers is not None:
            answers.append(page)
        yield rows
        count += len(rows)
        if count >= most or "next" not in page:
            return
        place = {"after": page["next"]}
