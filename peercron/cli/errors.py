"""Exit codes, and how errors are printed: what failed, and what to do."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager

import click

from peercron.cli.options import Options
from peercron.cli.output import fitted, print_line
from peercron.errors import ConfigError, PeercronError, Refused

OK = 0
FAILED = 1
USAGE = 2
NOT_FOUND = 3
UNREACHABLE = 4
DEGRADED = 5
CONFLICT = 6
UNKNOWN_OUTCOME = 7
CHANGES = 10
WAITED_TOO_LONG = 124
INTERRUPTED = 130
#: A command that waits for a run exits with the run's exit code, capped at this value. Shells use higher codes for
#: signals and for their own errors.
RUN_STATUS_MAX = 125

#: Code of an error -> exit code. For a code that is not listed here, the exit code is FAILED.
_EXIT_CODES = {
    "invalid": USAGE,
    "bad_request": USAGE,
    "media_type": USAGE,
    "not_found": NOT_FOUND,
    "unreachable": UNREACHABLE,
    "no_leader": UNREACHABLE,
    "busy": UNREACHABLE,
    "conflict": CONFLICT,
    "deadlock": CONFLICT,
    "stale_token": CONFLICT,
    "locked": WAITED_TOO_LONG,
    "unknown_outcome": UNKNOWN_OUTCOME,
}
#: Code of an error -> what the user can do about it.
_ADVICE = {
    "unreachable": "check that a node runs there, or name another node's HTTP address with --addr or PEERCRON_ADDR",
    "no_leader": "see `peercron status`; reads work with --stale; writes need a majority of the nodes",
    "busy": "try again in a moment",
    "deadlock": "release the locks that you hold, and try again",
    "unauthenticated": "pass an access token with --token-file FILE, PEERCRON_TOKEN_FILE or PEERCRON_TOKEN",
    "locked": "wait longer with --wait, or see who holds the lock: `peercron lock show NAME`",
    "unknown_outcome": "first check whether the change was made, and repeat it only if not",
}


class Conflict(Refused):
    """A refusal with the code `conflict`. `advice` says what the user can do."""

    def __init__(self, message: str, index: int, advice: str) -> None:
        super().__init__("conflict", message, index)
        self.advice = advice


@contextmanager
def conflict_advice(advice: str) -> Iterator[None]:
    """If the `with` block raises an error with the code `conflict`, add `advice` to that error.

    _ADVICE has no entry for this code, because conflicts have too many different causes.
    """
    try:
        yield
    except Refused as error:
        if error.code != "conflict":
            raise
        raise Conflict(error.message, error.index, advice) from None


def exit_code(error: PeercronError) -> int:
    return _EXIT_CODES.get(error.code, FAILED)


def _advice(error: PeercronError, options: Options) -> str | None:
    if isinstance(error, Conflict):
        return error.advice
    lacks_token = error.code == "unauthenticated" or _lacks_tls(error)
    if lacks_token and options.token_file is not None and _is_empty_file(options.token_file):
        return f"the token file {options.token_file} is empty; write an access token to it"
    if error.code == "unreachable" and not options.given_addresses and os.path.exists("peercron-data/node.json"):
        return "start the application: its node runs only with it; or name another node with --addr or PEERCRON_ADDR"
    if (lacks_token or error.code == "unreachable") and not options.given_addresses:
        from peercron.cli.service.installed_node import advice_on_this_host

        return advice_on_this_host(error.code) or _ADVICE.get(error.code)
    return _ADVICE.get(error.code)


def _lacks_tls(error: PeercronError) -> bool:
    if not (isinstance(error, Refused) and error.reason):
        return False  # checked first, so that other errors are printed without the import
    from peercron.core.reasons import code_of

    return code_of(error.reason) == "tls_required"


def _message(error: PeercronError, options: Options) -> str:
    """Return the text for people. A user who cannot read the service's settings asks without TLS, but lacks a token."""
    if _lacks_tls(error) and not (options.given_addresses or options.token_file or options.access_token()):
        from peercron.cli.service.installed_node import ONLY_ROOT, is_closed_to_user

        if is_closed_to_user():
            return ONLY_ROOT
    return error.message


def _is_empty_file(path: str) -> bool:
    try:
        return os.path.isfile(path) and os.path.getsize(path) == 0
    except OSError:
        return False


def warn_of_token(options: Options, code: int) -> None:
    """Say on stderr that the token expires soon, unless a program reads an error as JSON there."""
    if options.token_expires and not options.quiet and (code == OK or options.output not in ("json", "jsonl")):
        what = options.zone.sentences(f"this access token expires at {options.token_expires}")
        print_line(f"warning: {what}; ask an administrator of the cluster for a new one", err=True)


def print_error(error: PeercronError, options: Options) -> None:
    """Print an error, its advice and its notes to stderr. If the output format is JSON, print the error as JSON."""
    if options.output in ("json", "jsonl"):
        problems = error.problems if isinstance(error, ConfigError) else ()
        errors = [{"path": problem.path, "message": problem.message} for problem in problems]
        body = {"code": error.code, "detail": error.message, "retryable": error.retryable, "errors": errors}
        click.echo(json.dumps(body), err=True)
        return
    for line in options.zone.sentences(_message(error, options)).splitlines():
        print_line(f"peercron: {line}", err=True)
    for advice in filter(None, [_advice(error, options), *getattr(error, "__notes__", ())]):
        click.echo(fitted(f"  {advice}", options, err=True, indent=2), err=True)
    if options.verbose and error.__cause__ is not None:
        print_line(f"  {type(error.__cause__).__name__}: {error.__cause__}", err=True)
