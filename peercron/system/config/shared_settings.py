"""Decides which settings all members should share. `doctor` compares them, and a new member gets them."""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Callable, Mapping
from typing import Final

from peercron.first_use import dataclass
from peercron.system.config.mail_server import parse_mail_server
from peercron.system.config.settings import Settings
from peercron.units import format_duration

#: A digest tells two URLs apart, and is too short to confirm a guess.
DIGEST_CHARS: Final = 6
_DAY_MS: Final = 86_400_000
_ALL: Final = ("voter", "witness", "learner")


@dataclass(frozen=True, slots=True)
class Shared:
    """A setting that should be equal on the members with these roles."""

    #: Returns the value without passwords. Empty: it is not set.
    value: Callable[[Settings], str]
    #: The effect of a difference.
    effect: str
    roles: tuple[str, ...] = _ALL
    #: True: the whole value is a secret, so only digests are compared.
    is_secret: bool = False
    #: False: `value` is only a description, which the flag does not take.
    is_literal: bool = True


def _duration(value_ms: int | None) -> str:
    if not value_ms:
        return ""
    return format_duration(value_ms) if value_ms % _DAY_MS else f"{value_ms // _DAY_MS}d"


#: Key -> how it is compared.
COMPARED: Final[Mapping[str, Shared]] = {
    "smtp": Shared(
        lambda each: each.smtp and parse_mail_server(each.smtp).address,
        "mail depends on which members are up",
        is_literal=False,
    ),
    "mail_from": Shared(lambda each: each.mail_from, "the sender of mail depends on the node that sends"),
    "beat": Shared(
        lambda each: each.beat, "the beat depends on which members are up, and which leads", ("voter",), is_secret=True
    ),
    "dashboard_url": Shared(lambda each: each.dashboard_url, "the links in alerts depend on the leader", ("voter",)),
    "profile": Shared(lambda each: each.profile, "the members have different timeouts"),
    "durability": Shared(lambda each: each.durability, "only some members keep writes through a power failure"),
    "remove_dead_after": Shared(
        lambda each: _duration(each.remove_dead_after_ms),
        "the removal of dead members depends on the leader",
        ("voter",),
    ),
}
#: A new member gets these too. They are not compared: members refuse a node that differs, or a difference is valid.
COPIED: Final = (
    "cluster", "tls", "tls_ca", "tls_name", "smtp_password_file", "import", "import_env", "recover_after", "proxy",
    "keep_history", "keep_audit", "history_max", "backup_dir", "keep_output", "archive", "log_job_output",
    "second_secret_file", "trusted_proxies", "proxy_user_header", "proxy_groups_header", "proxy_scopes",
    "proxy_secret_file",
)  # fmt: skip


def comparable_values(settings: Settings) -> dict[str, list[str]]:
    """Return the forms of each compared setting. Two nodes agree if they have one form in common.

    A secret has one digest for each secret of the cluster, so that nodes also agree while that is being changed.
    """
    found = {}
    for key, shared in COMPARED.items():
        value = shared.value(settings)
        keys = settings.secrets or (b"",)
        found[key] = [_digest(each, key, value) for each in keys] if value and shared.is_secret else [value]
    return found


def _digest(secret: bytes, key: str, value: str) -> str:
    return hmac.new(secret, f"setting {key} {value}".encode(), hashlib.sha256).hexdigest()[:DIGEST_CHARS]
