"""Writes into a node's data directory how commands on its host reach it; see `client.node_in_folder`."""

from __future__ import annotations

import asyncio
import logging
import os
from contextlib import suppress
from dataclasses import replace

from peercron.client.node_directory import NodeRecord, write_record
from peercron.system.config.settings import Settings
from peercron.system.host.atomic_files import PRIVATE

log = logging.getLogger(__name__)


def record_of(settings: Settings) -> NodeRecord:
    """Return the record of a node with these settings."""
    secret_file = settings.secret_file if settings.secret is not None else settings.data_dir / "root.secret"
    return NodeRecord(
        address=settings.self_address,
        urls=(settings.http_url,),
        cluster=settings.cluster,
        secret_file=str(secret_file.absolute()) if secret_file is not None else "",
        ca_file=str(settings.tls_ca.absolute()) if settings.tls_ca is not None else "",
        pin=_pin(settings),
    )


async def publish_record(settings: Settings) -> None:
    """Write the record, and mark it as usable until this is cancelled."""
    record = record_of(settings)
    if settings.lacks_address:
        record = replace(record, urls=(settings.url_without_address,))
    try:
        descriptor = write_record(settings.data_dir, record, serves=True)
    except OSError as error:  # a member runs on a full disk too
        log.info("record_not_written", extra={"reason": f"{error.strerror}, so commands on this host need --addr"})
        return
    try:
        with suppress(OSError):  # some file systems have no modes
            os.fchmod(descriptor, PRIVATE)
        await asyncio.Event().wait()
    finally:
        os.close(descriptor)


def _pin(settings: Settings) -> str:
    if settings.tls != "auto":
        return ""
    from peercron.system.net.tls.authority import Authority  # loads `cryptography`

    return Authority(settings.secrets[0], settings.cluster).pin
