"""Makes one try to mail the output of an attempt, for a member or a worker."""

from __future__ import annotations

from typing import Final, NamedTuple

from peercron.alerts.daemon_threads import in_daemon_thread
from peercron.alerts.failures import NotHandedOver, NotSent, Rejected, ServerUnusable
from peercron.alerts.mail import Letter, MailSettings, send_mail
from peercron.alerts.smtp import Receipt
from peercron.system.redaction.credentials import without_run_tokens
from peercron.system.service_steps import advised

#: A mail that cannot be sent is tried again for this long. A restart of the node restarts this period.
TRIED_S_MAX: Final = 24 * 3_600.0
#: Temporary refusals count as a failure after this time. Greylisting usually ends within 15 minutes.
POSTPONED_S_MAX: Final = 1_800.0


class Tried(NamedTuple):
    """The result of one try."""

    #: True: the mail was sent, or is given up.
    is_done: bool
    #: Why an address did not get the mail. Empty: all got it.
    reason: str
    #: The addresses that still lack the mail, if others have it.
    deferred: frozenset[str]
    server_is_down: bool = False
    #: True: the server has asked for a later try, and has not done so for long. This is no failure yet.
    is_postponed: bool = False
    #: True: no server or program has taken the mail from this node, so another node may try.
    is_not_handed_over: bool = False


def letter_of(prefix: str, attempt: tuple[str, int], subject: str, output: bytes) -> Letter:
    """Return the mail of an attempt's output. Its id begins with `prefix`, and is the same at each try."""
    run_id, token = attempt
    text = without_run_tokens(output.decode(errors="replace"))
    return Letter(f"{prefix}-{run_id.replace('/', '.')}-{token}", subject, text)


async def try_mail(
    settings: MailSettings, mailto: str, letter: Letter, deferred: frozenset[str], tried_s: float
) -> Tried:
    """Send a mail. `deferred` is that of the last try, and `tried_s` the time since the first."""
    is_late, is_early = tried_s >= TRIED_S_MAX, tried_s < POSTPONED_S_MAX
    try:
        receipt = await in_daemon_thread(_send, settings, mailto.split(","), letter, deferred or None)
    except (OSError, ValueError, NotSent) as error:
        is_done, is_temporary = (
            is_late or isinstance(error, Rejected),
            isinstance(error, NotSent) and error.is_temporary,
        )
        reason = advised(str(error), error)
        tried = Tried(is_done, reason, deferred, isinstance(error, OSError), is_postponed=is_early and is_temporary)
        return tried._replace(is_not_handed_over=isinstance(error, NotHandedOver | ServerUnusable))
    reason = receipt.text if receipt.deferred or receipt.refused else ""
    is_postponed = is_early and bool(receipt.deferred) and not receipt.refused
    # The refused addresses take part in each further try, so that its reason still names them.
    lacking = frozenset([*receipt.deferred, *receipt.refused] if receipt.deferred else ())
    return Tried(is_late or not receipt.deferred, reason, lacking, is_postponed=is_postponed)


def _send(settings: MailSettings, addresses: list[str], letter: Letter, only: frozenset[str] | None) -> Receipt:
    """Send a mail. Raises Rejected only if the server has accepted a plain notice in its place."""
    try:
        return send_mail(settings, addresses, letter, only)
    except Rejected as rejection:
        text = "The mail server has refused the output of a run. To see which, run: peercron doctor"
        try:
            send_mail(settings, addresses, Letter(f"{letter.id}-refused", "A mail of peercron was refused", text), only)
        except Rejected:
            raise NotSent(str(rejection)) from None
        raise
