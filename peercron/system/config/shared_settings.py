"""Decides which settings all members should share. `doctor` compares them, and a new member gets them."""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Callable, Mapping
from typing import Final
from urllib.parse import urlsplit

from peercron.first_use import dataclass
from peercron.system.config.mail_server import parse_mail_server
from peercron.system.config.settings import Settings
from peercron.units import format_duration, format_size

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
    #: True: a difference may be intended.
    may_differ: bool = False
    #: True: the whole value is a secret, so only digests are compared.
    is_secret: bool = False
    #: False: `value` is only a description, which the flag does not take.
    is_literal: bool = True


def _duration(value_ms: int | None) -> str:
    if not value_ms:
        return ""
    return format_duration(value_ms) if value_ms % _DAY_MS else f"{value_ms // _DAY_MS}d"


def _proxies(settings: Settings) -> str:
    return ",".join(sorted({urlsplit(url).netloc.rpartition("@")[2] for url in settings.proxy.urls.values()}))


def _scopes(settings: Settings) -> str:
    return ",".join(f"{group}={'+'.join(sorted(each))}" for group, each in sorted(settings.sign_in.scopes.items()))


def _is_set(value: object) -> str:
    return "set" * bool(value)


_HISTORY: Final = "the history depends on the node that answers"
_SIGN_IN: Final = "the sign-in depends on the node that answers"
_RUNNERS: Final = ("voter", "learner")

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
    "recover_after": Shared(
        lambda each: _duration(each.recover_after_ms), "a recovery depends on which node survives", may_differ=True
    ),
    "proxy": Shared(_proxies, "calls to the outside take different ways", may_differ=True, is_literal=False),
    "keep_history": Shared(lambda each: _duration(each.keep_history_ms), _HISTORY, _RUNNERS, may_differ=True),
    "keep_audit": Shared(lambda each: _duration(each.keep_audit_ms), _HISTORY, _RUNNERS, may_differ=True),
    "history_max": Shared(lambda each: format_size(each.history_bytes_max), _HISTORY, _RUNNERS, may_differ=True),
    "backup_dir": Shared(
        lambda each: str(each.backup_dir.absolute()) if each.backup_dir else "",
        "the members keep their backups in different places",
        may_differ=True,
    ),
    "keep_output": Shared(
        lambda each: _duration(each.keep_output_ms), "outputs are kept for different times", _RUNNERS, may_differ=True
    ),
    "archive": Shared(
        lambda each: _is_set(each.archive), "some outputs are not archived", _RUNNERS, may_differ=True, is_literal=False
    ),
    "log_job_output": Shared(
        lambda each: "1" * each.log_job_output, "some outputs are not logged", _RUNNERS, may_differ=True
    ),
    "second_secret_file": Shared(
        lambda each: _is_set(each.second_secret),
        "a change of the secret is unfinished",
        may_differ=True,
        is_literal=False,
    ),
    "trusted_proxies": Shared(
        lambda each: ",".join(sorted(map(str, each.sign_in.networks))), _SIGN_IN, _RUNNERS, may_differ=True
    ),
    "proxy_user_header": Shared(lambda each: each.sign_in.user_header.lower(), _SIGN_IN, _RUNNERS, may_differ=True),
    "proxy_groups_header": Shared(lambda each: each.sign_in.groups_header.lower(), _SIGN_IN, _RUNNERS, may_differ=True),
    "proxy_scopes": Shared(_scopes, _SIGN_IN, _RUNNERS, may_differ=True),
    "proxy_secret_file": Shared(
        lambda each: each.sign_in.secret.hex(), _SIGN_IN, _RUNNERS, may_differ=True, is_secret=True
    ),
}
#: A new member needs these too. They are not compared: members refuse a node that differs, or they are paths or lists
#: which may differ to the same effect.
COPIED: Final = ("cluster", "tls", "tls_ca", "tls_name", "smtp_password_file", "import", "import_env")
#: These describe one host, or matter only for its first start.
OWN: Final = (
    "peers", "self", "name", "http", "data_dir", "join", "role", "expect", "bootstrap", "rejoin", "leave_on_terminate",
    "stop_wait", "dc", "tags", "guardian_socket", "seed", "secret_file", "first_token", "insecure", "tls_cert",
    "tls_key", "log_format", "log_level", "runs_max", "lost_after_max", "output_max",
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
