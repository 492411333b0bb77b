"""Declares the keys of the tables within a job, such as `http` and `retry`. `schema` has those of the job itself."""

from __future__ import annotations

import datetime as dt
from enum import StrEnum
from typing import Annotated

import msgspec

from peercron.core import limits
from peercron.core.model.health_checks import CHECK_FALL, CHECK_RISE
from peercron.core.model.policies import (
    Backoff,
    MisfirePolicy,
    Move,
    Overlap,
    RetryOn,
)
from peercron.core.model.task_kinds import Engine, Pull
from peercron.core.model.triggers import DstGap, DstOverlap
from peercron.formats.jobspec.keys import Key

METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
#: The limits of a duration for which the OpenAPI document states no pattern.
_NO_PATTERN = {"pattern": None}
_STREAK = {"minimum": 1, "maximum": limits.CHECK_STREAK_MAX}


class Table(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """A table of jobs.toml, or an object of a JSON body."""


class ExpectTable(Table):
    status: Annotated[
        int | tuple[int, ...],
        Key(
            "expected HTTP statuses",
            example="200",
            type_text="status or list",
            default_text="any 2xx",
            within_team=True,
        ),
    ]


class ExpectResponseTable(Table):
    """The response that an HTTP job expects. Unlike a health check, a job can also check the body."""

    status: Annotated[
        int | tuple[int, ...],
        Key(
            "statuses that count as success",
            example="[200, 204]",
            type_text="status or list",
            default_text="any 2xx",
            within_team=True,
        ),
    ] = ()
    body: Annotated[str, Key("the response must contain this text", example='"done"', within_team=True)] = ""
    json: Annotated[
        object,
        Key(
            "the response must be JSON with these values, and may have more keys; to expect `null`, give the JSON"
            " as text: `'{\"error\": null}'`",
            example='{state = "ok"}',
            within_team=True,
        ),
    ] = msgspec.UNSET


class ProcessTable(Table):
    pid_file: Annotated[
        str | None, Key("the process whose ID is in this file is alive", example='"/run/db.pid"', within_team=True)
    ] = None
    name: Annotated[
        str | None, Key("a process of this name is alive on the node", example='"postgres"', within_team=True)
    ] = None


class CheckUrlTable(Table):
    url: Annotated[
        str, Key("the URL to request", example='"https://shop/health"', default_text="none", within_team=True)
    ]
    expect: Annotated[
        int | tuple[int, ...] | ExpectTable,
        Key(
            "expected HTTP statuses",
            example="[200, 404]",
            type_text="status or list",
            default_text="any 2xx",
            within_team=True,
        ),
    ] = ()
    ca: Annotated[
        str,
        Key(
            "also trust the certificate authorities in this file on the node",
            example='"/etc/ssl/own-ca.pem"',
            type_text="path",
            within_team=True,
        ),
    ] = ""


class ServiceTable(Table):
    command: Annotated[
        tuple[str, ...] | None, Key("this command exits with 0 on the node", example='["pg_isready"]', within_team=True)
    ] = None
    http: Annotated[
        CheckUrlTable | None,
        Key(
            "the node gets the expected status from this URL",
            example='"https://localhost/health"',
            main_key="url",
            within_team=True,
        ),
    ] = None


class CheckTable(Table):
    """A health check. It has exactly one of process, service and endpoint."""

    name: Annotated[
        str,
        Key("the check's name in `peercron health`", example='"db"', beside=('endpoint = ":5432"',), within_team=True),
    ]
    process: Annotated[ProcessTable | None, Key("a process is alive on the node", within_team=True)] = None
    service: Annotated[
        ServiceTable | None,
        Key("a command or a URL says that a service works", beside=('name = "ready"',), within_team=True),
    ] = None
    endpoint: Annotated[
        str | None,
        Key(
            'the node can connect to this address; without a host, as in `":5432"`, all members try that port of '
            "the node",
            example='"db:5432"',
            within_team=True,
        ),
    ] = None
    observers: Annotated[
        int,
        Key(
            "for an `endpoint` without a host: how many members must fail to connect before the node is unhealthy",
            example="2",
            beside=('endpoint = ":5432"',),
            default_text="0 (a majority)",
            limits={"minimum": 0},
            within_team=True,
        ),
    ] = 0
    interval: Annotated[
        str | None,
        Key(
            "time between two checks",
            example='"1s"',
            beside=('endpoint = ":5432"',),
            default_text="5 s",
            duration=True,
            within_team=True,
        ),
    ] = None
    timeout: Annotated[
        str | None,
        Key(
            "a check without an answer by then has failed",
            example='"500ms"',
            beside=('endpoint = ":5432"',),
            default_text="2 s",
            duration=True,
            within_team=True,
        ),
    ] = None
    rise: Annotated[
        int,
        Key(
            "successes in a row that make a node healthy again",
            example="1",
            beside=('endpoint = ":5432"',),
            limits=_STREAK,
            within_team=True,
        ),
    ] = CHECK_RISE
    fall: Annotated[
        int,
        Key(
            "failures in a row that make a node unhealthy",
            example="1",
            beside=('endpoint = ":5432"',),
            limits=_STREAK,
            within_team=True,
        ),
    ] = CHECK_FALL


class OnTable(Table):
    """The event that starts a job. The table has exactly one of tcp, http, file, event and queue.

    Exception: a table with `file` may also have `event`, which says what must happen to the file.
    """

    tcp: Annotated[
        str | None, Key("start a run when most nodes can no longer connect to this address", example='"db:5432"')
    ] = None
    http: Annotated[
        CheckUrlTable | None,
        Key("start a run when most nodes no longer get the expected status from this URL", main_key="url"),
    ] = None
    file: Annotated[
        str | None,
        Key(
            "start a run when this file has appeared or changed on a node, and has then stayed the same for 5 s; the "
            "run starts on that node",
            example='"/in/orders.csv"',
            within_team=True,
        ),
    ] = None
    event: Annotated[
        str | None,
        Key(
            "start a run when `peercron event emit` sends this event; with `on.file`, this key says whether the run "
            "starts when the file `appears` (default) or `disappears`",
            example='"restocked"',
        ),
    ] = None
    queue: Annotated[
        str | None, Key("start a run when an item is put into this queue; the item stays there", example='"mail"')
    ] = None
    becomes: Annotated[
        str | None,
        Key(
            "start a run when the target of `tcp` or `http` goes down (`bad`), or comes up (`good`)",
            example='"good"',
            beside=('tcp = "db:5432"',),
            type_text="`good`, `bad`",
            default_text='`"bad"`',
            within_team=True,
        ),
    ] = None
    interval: Annotated[
        str | None,
        Key(
            "time between two probes",
            example='"1s"',
            beside=('tcp = "db:5432"',),
            default_text="5 s; for files 1 s",
            duration=True,
            within_team=True,
        ),
    ] = None
    timeout: Annotated[
        str | None,
        Key(
            "a probe without an answer by then has failed",
            example='"500ms"',
            beside=('tcp = "db:5432"',),
            default_text="2 s",
            duration=True,
            within_team=True,
        ),
    ] = None
    rise: Annotated[
        int | None,
        Key(
            "how many probes in a row must succeed before the target counts as up; a file must stay the same for them",
            example="3",
            beside=('tcp = "db:5432"',),
            default_text="2; for files 1",
            limits=_STREAK,
            within_team=True,
        ),
    ] = None
    fall: Annotated[
        int | None,
        Key(
            "how many probes in a row must fail before the target counts as down",
            example="5",
            beside=('tcp = "db:5432"',),
            default_text="3; for files 1",
            limits=_STREAK,
            within_team=True,
        ),
    ] = None


class RetryTable(Table):
    max: Annotated[
        int | None,
        Key(
            "how many retries may follow the first attempt: at most 15, or 999 for calls; required if `retry` has"
            " another key, except in a job with `queue`",
            example="3",
            default_text="0",
            limits={"minimum": 0, "maximum": limits.CALL_RETRIES_MAX},
            within_team=True,
        ),
    ] = None
    backoff: Annotated[
        Backoff, Key("how the pauses between attempts grow", example='"fixed"', beside=("max = 3",), within_team=True)
    ] = Backoff.EXPONENTIAL
    base: Annotated[
        str,
        Key(
            "the pause before the first retry; `jitter` may shorten it",
            example='"1s"',
            beside=("max = 3",),
            duration=True,
            within_team=True,
        ),
    ] = "10s"
    cap: Annotated[
        str | msgspec.UnsetType,
        Key(
            "the longest pause",
            example='"1h"',
            beside=("max = 9",),
            default_text="5 minutes; 30 times `base` if `base` is above 1 minute",
            duration=True,
            within_team=True,
        ),
    ] = msgspec.UNSET
    jitter: Annotated[
        bool,
        Key(
            "shorten each pause by a random amount of up to half",
            example="false",
            beside=("max = 3",),
            within_team=True,
        ),
    ] = True
    on: Annotated[
        RetryOn, Key("which node is preferred for a retry", example='"any"', beside=("max = 3",), within_team=True)
    ] = RetryOn.OTHER_NODE


class ExitCodesTable(Table):
    """Exit codes that count as success besides 0, and the codes that are or are not worth a retry."""

    success: Annotated[
        int | tuple[int, ...],
        Key("exit codes that count as success, besides 0", example="[24]", type_text="list", within_team=True),
    ] = ()
    retry: Annotated[
        int | tuple[int, ...] | None,
        Key(
            "of all exit codes, only these allow a retry",
            example="[75]",
            type_text="list",
            default_text="all",
            within_team=True,
        ),
    ] = None
    no_retry: Annotated[
        int | tuple[int, ...],
        Key(
            "do not retry after these exit codes; not together with `exit_codes.retry`",
            example="[2]",
            type_text="list",
            within_team=True,
        ),
    ] = ()


class ConcurrencyTable(Table):
    per_node: Annotated[
        int,
        Key(
            "the most attempts of the job at a time on one node, or in each process of an application",
            example="2",
            default_text="0 (no limit); with `queue`, `per_job` or 1; 2 for an application's `for_each` job without "
            "`pool` or `concurrency`",
            limits={"minimum": 0},
            within_team=True,
        ),
    ] = 0
    per_job: Annotated[
        int,
        Key(
            "the most attempts of the job at a time in the cluster",
            example="4",
            default_text="0 (no limit)",
            limits={"minimum": 0},
            within_team=True,
        ),
    ] = 0


class ForEachTable(Table):
    """The list in an earlier step's result. A run has one part for each of its elements."""

    step: Annotated[
        str,
        Key(
            "a job in `after` whose result has a list; each element of the list gets [one "
            "part](../work-control.md#a-part-for-each-element) of the run; implies mode `parallel`",
            example='"ingest"',
            within_team=True,
        ),
    ]
    result: Annotated[str, Key("the name of the list in the result of `step`", example='"files"', within_team=True)]
    param: Annotated[str, Key("the param in which each part gets its element", example='"file"', within_team=True)]


class TcpTable(Table):
    host: Annotated[str, Key("connect to this host", example='"cache"', within_team=True)]
    port: Annotated[
        int, Key("connect to this port", example="6379", limits={"minimum": 1, "maximum": 65_535}, within_team=True)
    ]
    send: Annotated[str, Key("send this text", example='"PING\\r\\n"', default_text='`""`', within_team=True)] = ""
    expect: Annotated[
        str,
        Key(
            "succeed when this text has arrived",
            example='"PONG"',
            beside=('send = "PING\\r\\n"',),
            default_text='`""`',
            within_team=True,
        ),
    ] = ""


class ApplicationTable(Table):
    function: Annotated[str, Key("the function that the application runs", example='"shop:report"', within_team=True)]
    schedule: Annotated[
        str,
        Key(
            "the scheduler's trigger, only for display",
            example="\"cron[hour='3']\"",
            default_text='`""`',
            within_team=True,
        ),
    ] = ""
    version: Annotated[
        str,
        Key(
            "only processes with this version of the job run it",
            example='"5f3a"',
            default_text='`""`',
            within_team=True,
        ),
    ] = ""
    max_instances: Annotated[
        int,
        Key(
            "the most runs at a time in the whole cluster",
            example="2",
            limits={"minimum": 1, "maximum": limits.LIVE_RUNS_PER_JOB_MAX},
            within_team=True,
        ),
    ] = 1
    store: Annotated[
        str,
        Key(
            "the name of APScheduler's job store, if the cluster keeps the job",
            example='"default"',
            default_text='`""`',
            within_team=True,
        ),
    ] = ""
    data: Annotated[
        str, Key("the stored job as JSON, up to 64 KiB", example='"{}"', default_text='`""`', within_team=True)
    ] = ""


class ContainerTable(Table):
    """A container for podman or docker."""

    image: Annotated[
        str,
        Key(
            "run this image as a [container](../containers.md), with podman or docker",
            example='"app:1"',
            within_team=True,
        ),
    ]
    command: Annotated[
        tuple[str, ...],
        Key(
            "the arguments after the image, as for `docker run`",
            example='["report", "--all"]',
            default_text="the image's",
            within_team=True,
        ),
    ] = ()
    entrypoint: Annotated[
        str,
        Key(
            "a program that replaces the image's entrypoint",
            example='"/bin/report"',
            default_text="the image's",
            within_team=True,
        ),
    ] = ""
    mounts: Annotated[
        tuple[str, ...],
        Key(
            "paths of the node or volumes, each as `SOURCE:TARGET` or `SOURCE:TARGET:ro`; at most 64",
            example='["/srv/in:/in:ro", "cache:/cache"]',
            limits={"maxItems": limits.CONTAINER_MOUNTS_MAX},
            within_team=True,
        ),
    ] = ()
    network: Annotated[
        str,
        Key("`none`, `host` or the name of a network", example='"host"', default_text="the engine's", within_team=True),
    ] = ""
    user: Annotated[
        str, Key("user and group in the container", example='"1000:1000"', default_text="the image's", within_team=True)
    ] = ""
    workdir: Annotated[
        str, Key("directory in the container", example='"/in"', default_text="the image's", within_team=True)
    ] = ""
    init: Annotated[
        bool,
        Key("run the engine's init as process 1, so that TERM reaches the command", example="true", within_team=True),
    ] = False
    pull: Annotated[Pull, Key("when the node pulls the image", example='"always"', within_team=True)] = Pull.MISSING
    engine: Annotated[
        Engine, Key("`any`: podman if the node has it, otherwise docker", example='"docker"', within_team=True)
    ] = Engine.ANY


class CalendarTable(Table):
    include: Annotated[
        tuple[str, ...], Key("run only on days of these calendars", example='["workdays"]', default_text="all days")
    ] = ()
    exclude: Annotated[tuple[str, ...], Key("skip days of these calendars", example='["holidays"]')] = ()
    move: Annotated[
        Move | None,
        Key(
            "[move](../schedules.md#business-days) a slot from an excluded day to the next or previous included "
            "day, instead of skipping it",
            example='"next"',
            beside=('exclude = ["holidays"]',),
            within_team=True,
        ),
    ] = None


class MisfireTable(Table):
    policy: Annotated[
        MisfirePolicy,
        Key("which slots run if several are overdue, as after an outage", example='"all"', within_team=True),
    ] = MisfirePolicy.LATEST
    window: Annotated[
        str,
        Key(
            "a slot that is overdue by more than this does not run",
            example='"6h"',
            default_text='`"0s"` (1 h, or the time between two slots if longer)',
            duration=True,
            within_team=True,
        ),
    ] = "0s"
    max: Annotated[
        int | None,
        Key(
            "with policy `all`: run only this many of the newest overdue slots",
            example="100",
            beside=('policy = "all"',),
            default_text="20",
            limits={"minimum": 1, "maximum": limits.MISFIRE_REPLAY_MAX},
            within_team=True,
        ),
    ] = None


class FlowTable(Table):
    """Limits for flows whose first step is this job: whether they may overlap, and how long each may take."""

    overlap: Annotated[
        Overlap | None,
        Key(
            "what a new flow does while an earlier flow of this job still runs; without this key, only the "
            "`overlap` of each step applies",
            example='"queue_all"',
            type_text="as [`overlap`](#missed-slots-and-overlap)",
            within_team=True,
        ),
    ] = None
    within: Annotated[
        str,
        Key(
            "a flow that takes longer than this is a problem, but goes on",
            example='"4h"',
            default_text='`"0s"` (none)',
            duration=True,
            within_team=True,
        ),
    ] = "0s"


class NotifyTable(Table):
    """Alerts about the job: the channels, how many failures in a row cause an alert, and how often to remind."""

    to: Annotated[
        tuple[str, ...] | msgspec.UnsetType,
        Key(
            "[channels](../alerts.md#set-up-a-channel) that get alerts about the job; the short form is `notify ="
            ' ["ops"]`, and `notify = []` is quiet',
            example='["ops"]',
            default_text="those of the team, or else of the cluster",
        ),
    ] = msgspec.UNSET
    after: Annotated[
        int,
        Key(
            "how often in a row a problem must happen before an alert is sent",
            example="3",
            within_team=True,
        ),
    ] = 1
    remind: Annotated[
        str,
        Key(
            "repeat the alert at this interval while the problem lasts",
            example='"1d"',
            default_text='`"0s"` (never)',
            duration=True,
            limits=_NO_PATTERN,
            within_team=True,
        ),
    ] = "0s"


class ExpectationsTable(Table):
    """Time limits: how soon a due run must start and end, and how long the job may go without a successful run."""

    start: Annotated[
        str,
        Key(
            "a run that has not started this long after it is due is a problem",
            example='"15m"',
            default_text='`"0s"` (no limit)',
            duration=True,
            limits=_NO_PATTERN,
            within_team=True,
        ),
    ] = "0s"
    end: Annotated[
        str,
        Key(
            "a run that has not ended this long after it is due is a problem",
            example='"2h"',
            default_text='`"0s"` (no limit)',
            duration=True,
            limits=_NO_PATTERN,
            within_team=True,
        ),
    ] = "0s"
    success: Annotated[
        str,
        Key(
            "it is a problem if no run has succeeded for this long; the end of a pause restarts the count",
            example='"26h"',
            default_text='`"0s"` (no limit)',
            duration=True,
            limits=_NO_PATTERN,
            within_team=True,
        ),
    ] = "0s"


class KeepTable(Table):
    """Limits for the history and the outputs of the job.

    `history` and `output` override each node's settings `keep_history` and `keep_output` for this job. The node's size
    limits still apply.
    """

    history: Annotated[
        str | None,
        Key(
            "how long each node remembers the job's ended runs, instead of `--keep-history`",
            example='"2y"',
            duration=True,
            limits=_NO_PATTERN,
            within_team=True,
        ),
    ] = None
    output: Annotated[
        str | None,
        Key(
            "how long nodes keep the job's outputs, instead of `--keep-output`",
            example='"90d"',
            duration=True,
            limits=_NO_PATTERN,
            within_team=True,
        ),
    ] = None
    output_max: Annotated[
        str | None,
        Key(
            "total size of the job's outputs on each node; the oldest are deleted first",
            example='"10MiB"',
            type_text="size",
            within_team=True,
        ),
    ] = None
    attempt_output_max: Annotated[
        str | None,
        Key(
            "how much of an attempt's output is [kept](../logs.md#what-is-kept), 2MiB to 1GiB; a longer output "
            "loses its middle",
            example='"200MiB"',
            type_text="size",
            default_text="16MiB",
            within_team=True,
        ),
    ] = None


class PausedBy(StrEnum):
    APPLICATION = "application"
    HAND = "hand"


class PauseTable(Table):
    """The end and the note of a pause. A key that is missing stays as it is."""

    until: Annotated[
        dt.datetime | None,
        Key(
            "when the pause ends; after that, `paused = true` has no effect",
            example="2026-12-28T06:00:00Z",
            limits={"format": "date-time"},
            within_team=True,
        ),
    ] = None
    why: Annotated[
        str,
        Key(
            "a note that is shown with the job",
            example='"new disks"',
            limits={"maxLength": limits.REASON_LENGTH_MAX},
            within_team=True,
        ),
    ] = ""
    by: Annotated[
        PausedBy | None,
        Key(
            "who has paused the job; only an [export](file-rules.md#export) writes this key",
            example='"hand"',
            type_text="`hand`, `application`",
            within_team=True,
        ),
    ] = None


class DstTable(Table):
    gap: Annotated[
        DstGap | None,
        Key(
            "what happens to a slot whose local time does not exist on the day of a clock change",
            example='"skip"',
            default_text="[by the schedule](schedule-rules.md#clock-changes)",
            within_team=True,
        ),
    ] = None
    overlap: Annotated[
        DstOverlap | None,
        Key(
            "what happens to a slot whose local time exists twice on the day of a clock change",
            example='"second"',
            default_text="[by the schedule](schedule-rules.md#clock-changes)",
            within_team=True,
        ),
    ] = None


class ReferenceTable(Table):
    """Where a node finds a secret. Exactly one of the keys is set."""

    file: Annotated[str | None, Key("a file on the node")] = None
    env: Annotated[str | None, Key("an environment variable of the node")] = None
    credential: Annotated[str | None, Key("a systemd credential of the node")] = None
    secret: Annotated[str | None, Key("a stored secret of the job's namespace; see `peercron secret`")] = None


class HttpTable(Table):
    url: Annotated[
        str | dict[str, object],
        Key(
            "call this URL",
            example='"https://shop.example/jobs"',
            type_text="text or [reference](../secrets.md)",
            form="text_or_reference",
            within_team=True,
        ),
    ]
    method: Annotated[
        str | None,
        Key(
            "HTTP method",
            example='"DELETE"',
            default_text="`GET`, or `POST` with a body",
            limits={"enum": [*METHODS, None]},
            within_team=True,
        ),
    ] = None
    headers: Annotated[
        dict[str, object],
        Key(
            "headers of the request; each is text or a [reference](../secrets.md) to a secret",
            example='{Accept = "text/plain"}',
            form="headers",
            within_team=True,
        ),
    ] = msgspec.field(default_factory=dict)
    body: Annotated[str | None, Key("body as text", example='"go"', within_team=True)] = None
    body_base64: Annotated[str | None, Key("binary body, in Base64", example='"Z28="', within_team=True)] = None
    json: Annotated[object, Key("body as JSON", example='{day = "mon"}', within_team=True)] = msgspec.UNSET
    expect: Annotated[
        int | tuple[int, ...] | ExpectResponseTable,
        Key(
            "statuses that count as success",
            example="204",
            type_text="status or list",
            default_text="any 2xx",
            within_team=True,
        ),
    ] = ()
    references: Annotated[
        dict[str, object] | None,
        Key(
            "only in answers of the API: the references to secrets in `url` and `headers`; `url` is then empty",
            example='{url = {env = "HOOK_URL"}}',
            beside=('url = ""',),
            within_team=True,
        ),
    ] = None
    ca: Annotated[
        str,
        Key(
            "trust the certificate authorities in this file on the node, besides those of its host",
            example='"/etc/ssl/own-ca.pem"',
            type_text="path",
            within_team=True,
        ),
    ] = ""
    proxy: Annotated[
        bool,
        Key("`false`: call directly, also if the node has a [proxy](../proxies.md)", example="false", within_team=True),
    ] = True
    send_token: Annotated[
        bool | None,
        Key(
            "`true`: send an [access token for this run alone](../access.md#what-a-run-may-do) in the header "
            "`Peercron-Token`",
            example="true",
            default_text="`false`",
            within_team=True,
        ),
    ] = None


class ParamTable(Table):
    """A declared param. A job that has one refuses unknown params and invalid values."""

    default: Annotated[str | int | float | bool | None, Key("the value for runs that are given none")] = None
    description: Annotated[str, Key("what the param is for; the dashboard and the shell show it")] = ""
    choices: Annotated[
        tuple[str | int | float | bool, ...] | None,
        Key("the only values that are allowed", limits={"minItems": 1, "maxItems": limits.CHOICES_MAX}),
    ] = None
    pattern: Annotated[str, Key("a regular expression that the whole value must match")] = ""
    required: Annotated[bool, Key("refuse a run without a value; not for a job that starts by itself")] = False
