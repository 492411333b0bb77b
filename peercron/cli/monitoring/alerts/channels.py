"""peercron channel: manages the channels that send alerts to people."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from peercron.cli.administration.completion import named
from peercron.cli.errors import FAILED, OK
from peercron.cli.instant_options import zone_to_store
from peercron.cli.named_row_commands import table_group
from peercron.cli.options import PATH, common, options_of
from peercron.cli.output import Column, format_instant, print_message, print_record
from peercron.core.model.alerts import ChannelKind
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.formats.api.alerts import ChannelView

#: Extra timeout for `channel test`. Several members may try in turn, and each can take about 20 s.
ANSWER_S = 150.0


def _problem_of(row: ChannelView) -> str:
    why = row.get("drop_reason")
    return row["error"] or (f"an alert was dropped: {why}" if why else "–")


COLUMNS: tuple[Column[ChannelView], ...] = (
    Column("KIND", lambda row: row["kind"], priority=2),
    Column("TO", lambda row: row["target"] or row["file"] or "(hidden)", priority=1, min_width=24),
    Column("WAITING", lambda row: str(row["waiting"]), priority=1),
    Column("LAST SENT", lambda row: format_instant(row["sent_at"], options_of()), priority=3),
    Column("PROBLEM", _problem_of, below=True),
    Column("DIGEST", lambda row: row["digest"] or "–", wide=True),
    Column("QUIET", lambda row: row["quiet"] or "–", wide=True),
    Column("TIME ZONE", lambda row: row["timezone"] or "–", wide=True),
)
channel = table_group(
    "channel",
    routes.LIST_CHANNELS,
    routes.DELETE_CHANNEL,
    "Manage channels. A channel sends alerts by mail, chat, PagerDuty, a webhook or a command.",
    COLUMNS,
)


@channel.command(
    "set",
    epilog="""\b
Examples:
  peercron channel set ops mail ops@example.org --digest 07:00 --quiet-hours 22:00-07:00 --tz Europe/Berlin
  peercron channel set chat slack --file /run/secrets/slack-url
  peercron channel set group feishu --file /run/secrets/feishu-url --token-from file:/run/secrets/feishu-secret
  peercron channel set oncall pagerduty --file /run/secrets/pagerduty-key
  peercron channel set phone ntfy https://ntfy.example.org/cron --token-from file:/run/secrets/ntfy-token
  peercron channel set other command 'apprise -t "$PEERCRON_ALERT_TITLE" "$MATRIX_URL"'""",
)
@named("name")
@click.argument("kind", type=click.Choice([kind.value for kind in ChannelKind]))
@click.argument("target", default="")
@click.option(
    "--file", default="", type=PATH, metavar="FILE", help="File with the secret URL or key. Each node needs this file."
)
@click.option(
    "--token-from",
    default="",
    metavar="SOURCE",
    help="Where each node reads the access token of ntfy, or the signing secret of dingtalk or feishu: "
    "file:PATH, env:VARIABLE or credential:NAME.",
)
@click.option("--digest", default="", metavar="HH:MM", help="Every day at this time, send a summary of the past day.")
@click.option("--quiet-hours", default="", metavar="HH:MM-HH:MM", help="Hold messages back during these hours.")
@click.option(
    "--tz",
    "timezone",
    default="",
    metavar="ZONE",
    help="Time zone of messages, --digest and --quiet-hours.  "
    "[default: with one of these, that of this machine; otherwise that of a message's jobs, or UTC]",
)
@common()
def set_channel(
    name: str, kind: str, target: str, file: str, token_from: str, digest: str, quiet_hours: str, timezone: str
) -> None:
    """Create or replace a channel.

    TARGET is a list of mail addresses, a URL, or a shell command that reads the message from its standard input. For
    a PagerDuty account in the EU, TARGET is https://events.eu.pagerduty.com/v2/enqueue.
    """
    from peercron.formats.api import alerts as api
    from peercron.formats.api.routes import checked_name

    options = options_of()
    source, _, place = token_from.partition(":")
    if token_from and (source not in ("file", "env", "credential") or not place):  # it may be the token itself
        raise click.BadParameter("must be file:PATH, env:VARIABLE or credential:NAME", param_hint="--token-from")
    token = {source: place} if token_from else None
    if not timezone and (digest or quiet_hours):
        timezone = zone_to_store(options)
    body = api.ChannelBody(ChannelKind(kind), target, file, digest, quiet_hours, timezone, token)
    row = options.call(api.PUT_CHANNEL, body, {"name": checked_name("channel", name)})
    print_record(options, row, [("channel", f"{row['name']}: {row['kind']}")])


@channel.command("test")
@named("name")
@common()
def test_channel(name: str) -> int:
    """Send a test message, and print the answer.

    The answer comes from the mail server, the web service or the command. Exit code 1: the message was not sent.
    """
    from peercron.formats.api import alerts as api
    from peercron.formats.api.endpoint import NoQuery
    from peercron.formats.api.routes import checked_name

    options = options_of()
    answer = options.call(api.TEST_CHANNEL, NoQuery(), {"name": checked_name("channel", name)}, answer_s=ANSWER_S)
    if options.for_people:
        print_message(options, f"{'sent' if answer['sent'] else 'not sent'} by {answer['node']}: {answer['answer']}")
    else:
        print_record(options, answer, (), name="channel")
    return OK if answer["sent"] else FAILED
