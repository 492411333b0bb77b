"""Waits until the host has the node's address, and notices when the node should take another one.

At a boot, DHCP and DNS may come after the node. So a missing address is never taken for a wrong setting.
The only member does not wait, because it needs no address to run its jobs.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from peercron.daemon.recovery.damaged_data import Remains
from peercron.errors import ConfigError, PeercronError
from peercron.system import periodic
from peercron.system.config.address_finder import last_address
from peercron.system.config.settings import ReadSettings, Settings
from peercron.system.net.address import is_bindable, is_local, split_address
from peercron.system.net.host_addresses import host_addresses
from peercron.system.service_steps import advised, change_setting
from peercron.system.telemetry.recent_warnings import PROBLEMS

log = logging.getLogger(__name__)

#: Pause between two checks whether the host has the address.
CHECK_S: Final = 0.5
#: The warning is repeated after this many checks.
WARN_EVERY: Final = 120
#: A node moves if two checks, this far apart, find the same new address.
MOVE_CHECK_S: Final = 5.0


async def wait_for_address(settings: Settings, read: ReadSettings, on_wait: Callable[[str], None]) -> Settings:
    """Return the settings once this host has the node's address. `on_wait` gets the reason for the wait.

    The settings of the only member come back at once, and have `lacks_address` then.

    Raises:
        ConfigError: the settings are wrong, for example because two of the peers have turned out to be this host.
    """
    checks, logged = 0, ""
    while reason := await asyncio.to_thread(_missing, settings):
        if not checks and (alone := await asyncio.to_thread(_as_only_member, settings, read)) is not None:
            return alone
        on_wait(reason)
        if reason != logged or checks % WARN_EVERY == 0:
            log.warning("waiting_for_address", extra={"reason": advised(reason, change_setting("--self"))})
        checks, logged = checks + 1, reason
        await asyncio.sleep(CHECK_S)
        settings = await asyncio.to_thread(read)
    if checks:
        log.info("address_found", extra={"address": settings.self_address})
    return settings


def _missing(settings: Settings) -> str:
    """Return why the node cannot take its address yet, or ""."""
    if settings.missing_address is not None:
        return str(settings.missing_address)
    host = split_address(settings.self_address)[0]
    if is_local(host) or is_bindable(host):
        return ""
    return f"--self: {settings.self_address} is no address of this host: if it has a new one, give that with --self"


def _as_only_member(settings: Settings, read: ReadSettings) -> Settings | None:
    """Return the settings with the node's given or last address, if its log has no other member. Otherwise None."""
    if settings.expect:  # the last address of a replica may now be that of another one
        return None
    # The default data directory depends on the node's address, which may be any of the peers. So try each one.
    for address in filter(None, (settings.self_address, last_address(settings.data_dir), *settings.peers)):
        with suppress(PeercronError, OSError):
            found = settings if settings.self_address else read(address)
            last = last_address(found.data_dir)
            if last and (settings.self_address or last == address):
                return replace(found, missing_address=None, lacks_address=True) if _is_alone(found) else None
    return None


def _is_alone(settings: Settings) -> bool:
    remains = Remains(settings.data_dir)
    remains.disk.close()
    return remains.seat is not None and not remains.others


async def wait_for_late_address(settings: Settings, is_listening: Callable[[], bool]) -> None:
    """Return when a node that has started without its address can be reached there. `doctor` warns until then."""
    log.warning("running_without_address", extra={"address": settings.self_address})
    try:
        while not (is_listening() and await asyncio.to_thread(is_local, split_address(settings.self_address)[0])):  # noqa: ASYNC110
            await asyncio.sleep(CHECK_S)
    finally:
        PROBLEMS.forget(["running_without_address"])
    log.info("address_found", extra={"address": settings.self_address})


async def next_address(
    settings: Settings, read: ReadSettings, has_leader: Callable[[], bool], known_at: Callable[[], str]
) -> Settings:
    """Wait until this host reaches the members from a new address, and return the settings for that.

    Without a leader, the node stays: its tunnel may be down, and the route to the members then leads somewhere else.
    It only returns to `known_at`, where the members look for it. At a boot, the tunnel may have come after the node.
    """
    settled: frozenset[str] | None = None
    candidate = ""
    while True:
        await periodic.pause(MOVE_CHECK_S)
        own, before, candidate = await asyncio.to_thread(host_addresses), candidate, ""
        is_led = has_leader()
        may_move = own != settled if is_led else known_at() not in ("", settings.self_address)
        if not may_move:
            continue
        with suppress(ConfigError):
            found = await asyncio.to_thread(read)
            if not is_led and found.self_address != known_at():
                continue
            if found.self_address == settings.self_address:
                settled = own
            elif (candidate := found.self_address) and candidate == before:
                # Keep the data directory and the name, because their defaults would change with the address.
                return replace(found, data_dir=settings.data_dir, name=settings.name)
