"""Lists and watches the keys with a prefix, which may lie in two namespaces; see `client.key_prefixes`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from peercron.cli.pagination import pages
from peercron.cli.resumed_streams import watch_keys
from peercron.client.key_prefixes import KeyRange, OpenRanges
from peercron.errors import Refused
from peercron.formats.api import routes

if TYPE_CHECKING:
    from collections.abc import Iterator

    from peercron.cli.options import Options
    from peercron.client import Connection
    from peercron.formats.api.shared_state import KeyEntry
    from peercron.formats.api.streams import KeyChange


def list_ranges(options: Options, ranges: tuple[KeyRange, ...]) -> Iterator[list[KeyEntry]]:
    """Yield the keys page by page, one range after the other. There is an empty page only if there are no keys."""
    open_ranges, is_empty = OpenRanges(ranges), True
    for keys in ranges:
        route = routes.LIST_KEYS.at({"namespace": keys.namespace})
        try:
            for page in filter(None, pages(options, route, "keys", {"prefix": keys.prefix})):
                is_empty = False
                yield [{**row, "key": keys.lead + row["key"]} for row in page]  # type: ignore[typeddict-item]
        except Refused as error:
            open_ranges.skip_or_raise(error)
    if is_empty:
        yield []


def watch_ranges(options: Options, ranges: tuple[KeyRange, ...], after: int | None) -> Iterator[KeyChange]:
    """Yield the changes of all ranges as they arrive. Raises the errors of `watch_keys`."""
    if len(ranges) == 1:
        yield from watch_keys(options.connection(), ranges[0].namespace, ranges[0].prefix, after)
        return
    from queue import Queue
    from threading import Thread

    arrived: Queue[KeyChange | Exception] = Queue(len(ranges))

    def read(connection: Connection, keys: KeyRange) -> None:
        try:
            for change in watch_keys(connection, keys.namespace, keys.prefix, after):
                arrived.put({**change, "key": keys.lead + change["key"]})
        except Exception as error:  # noqa: BLE001 - the main thread raises it
            arrived.put(error)

    for keys in ranges:
        Thread(target=read, args=(options.connection(), keys), daemon=True).start()
    open_ranges = OpenRanges(ranges)
    while True:
        if isinstance(found := arrived.get(), Exception):
            open_ranges.skip_or_raise(found)
        else:
            yield found
