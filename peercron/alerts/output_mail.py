"""Makes one try to mail the output of an attempt, for a member or a worker."""

from __future__ import annotations

from typing import Final, NamedTuple

from peercron.alerts.daemon_threads import in_daemon_thread
from peercron.alerts.failures import NotSent, Rejected
from peercron.alerts.mail import Letter, MailSettings, send_mail
from peercron.system.text.credentials import without_run_tokens

#: A mail that cannot be sent is tried again for this long. A restart of the node restarts this period.
TRIED_S_MAX: Final = 24 * 3_600.0


class Tried(NamedTuple):
    """The result of one try."""

    #: True: the mail was sent, or is given up.
    is_done: bool
    #: Why an address did not get the mail. Empty: all got it.
    reason: str
    #: The addresses that still lack the mail, if others have it.
    deferred: frozenset[str]
    server_is_down: bool = False


def letter_of(prefix: str, attempt: tuple[str, int], subject: str, output: bytes) -> Letter:
    """Return the mail of an attempt's output. Its id begins with `prefix`, and is the same at each try."""
    run_id, token = attempt
    text = without_run_tokens(output.decode(errors="replace"))
    return Letter(f"{prefix}-{run_id.replace('/', '.')}-{token}", subject, text)


async def try_mail(
    settings: MailSettings, mailto: str, letter: Letter, deferred: frozenset[str], tried_s: float
) -> Tried:
    """Send a mail. `deferred` is that of the last try, and `tried_s` the time since the first."""
    is_late = tried_s >= TRIED_S_MAX
    try:
        receipt = await in_daemon_thread(send_mail, settings, mailto.split(","), letter, deferred or None)
    except (OSError, ValueError, NotSent) as error:
        return Tried(is_late or isinstance(error, Rejected), str(error), deferred, isinstance(error, OSError))
    reason = receipt.text if receipt.deferred or receipt.refused else ""
    return Tried(is_late or not receipt.deferred, reason, frozenset(receipt.deferred))
