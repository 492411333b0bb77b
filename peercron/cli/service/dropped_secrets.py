"""Keeps an installation from dropping a secret of the cluster that stored secrets still need."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from peercron.cli.service.host import Host
from peercron.cli.service.installed_node import installed_node
from peercron.cli.service.plans import Plan
from peercron.cli.service.unit_files import CREDENTIALS
from peercron.errors import ConfigError, PeercronError, Problem
from peercron.formats.api import routes
from peercron.system.config.settings import Settings
from peercron.units import counted
from peercron.views.name_lists import first_names

if TYPE_CHECKING:
    from peercron.formats.api.secrets import Secret

ASK_S: Final = 5.0
_ADVICE: Final = {
    "secret_file": "give the present secret as --second-secret-file too",
    "second_secret_file": "keep it until the leader has encrypted them anew; `peercron doctor` counts the rest",
}


def check_dropped_secrets(host: Host, plan: Plan) -> list[str]:
    """Raise ConfigError if stored secrets need a secret that the plan drops. Returns a warning if that is unknown.

    A node that does not answer is no obstacle, because a wrong secret may be the very reason.
    """
    if not isinstance(plan.settings, Settings):
        return []
    written = {file.path for file in plan.files}
    present = {key: (host.read(CREDENTIALS[key]) or b"").strip() for key in _ADVICE if CREDENTIALS[key] in written}
    if not (dropped := {key: each for key, each in present.items() if each and each not in plan.settings.secrets}):
        return []
    if (rows := _stored_secrets(host)) is None:
        return [
            "cannot ask this node whether stored secrets need the secret that is dropped; see `peercron doctor` later"
        ]
    from peercron.formats.wire.secret_keys import (  # here, because other commands start without msgspec
        has_scrypt,
        key_of,
    )

    if rows and not has_scrypt():
        return ["cannot tell whether stored secrets need the secret that is dropped, because this host lacks scrypt"]
    for key, secret in dropped.items():
        if names := [f"{row['namespace']}/{row['name']}" for row in rows if row["key_id"] == key_of(secret).id.hex()]:
            reason = f"{counted(len(names), 'stored secret')} would be lost with the present one: {first_names(names)}"
            raise ConfigError([Problem(f"--{key.replace('_', '-')}", f"{reason}; {_ADVICE[key]}")])
    return []


def _stored_secrets(host: Host) -> list[Secret] | None:
    """Return the stored secrets that the node of this host knows, with or without a leader. None: it does not say."""
    node = installed_node()
    if node is None or not host.is_listening(urlsplit(node.url).netloc):
        return None
    for params in ({}, {"consistency": "stale"}):
        try:
            connection = node.connection(ASK_S, "", None)
            rows = connection.ask(routes.LIST_SECRETS, params=params)["secrets"]
        except PeercronError:
            continue
        return rows
    return None
