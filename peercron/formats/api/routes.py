"""The method and the path of each route that the command line or an application calls without msgspec.

Importing the module of an `Endpoint` would slow the start of `peercron status` by a quarter. So such an `Endpoint`
takes its method and its path from here. A route is named after its operationId.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache
from typing import TYPE_CHECKING, Any, Final, Generic, NamedTuple, TypeVar
from urllib.parse import quote

from peercron.core.names import Implied
from peercron.errors import ConfigError, Problem
from peercron.first_use import lazy_pattern

if TYPE_CHECKING:
    from peercron.formats.api import (
        alerts,
        application_jobs,
        client_sessions,
        cluster,
        flows,
        health_checks,
        history,
        jobs,
        jobs_toml,
        locks,
        members,
        namespaces,
        overview,
        pools_and_calendars,
        problems,
        queues,
        revisions,
        run_logs,
        runs,
        secrets,
        shared_state,
        slice_mode,
        snapshots,
        tokens,
        workers,
    )

Out = TypeVar("Out")

#: A parameter in a path: {name} or {name:pattern}. The pattern may contain braces.
PATH_PARAMETER: Final = lazy_pattern(r"\{(\w+)(?::((?:[^{}]|\{[^{}]*\})+))?\}")
#: Text that needs no quoting in a path.
_PLAIN: Final = re.compile("[A-Za-z0-9_.~-]+")


class Route(NamedTuple, Generic[Out]):
    """A method and a path. `Out` is the JSON of the response."""

    method: str
    path: str

    @property
    def prefix(self) -> str:
        """The path before its first parameter."""
        return self.path.partition("{")[0]

    def at(self, parameters: Mapping[str, str]) -> Route[Out]:
        """Return the route with these values for the parameters of its path."""
        return Route(self.method, filled(template_of(self.path), parameters))

    def of(self, name: str) -> Route[Out]:
        """Return the route with a value for its only parameter. Raises the errors of `checked_name`.

        >>> RUN_JOB.of("ops/beat")
        Route(method='POST', path='/v1/jobs/ops%2Fbeat:run')
        """
        ((parameter, _),) = PATH_PARAMETER.findall(self.path)
        return self.at({parameter: checked_name(self.path.split("/")[2].removesuffix("s"), name)})


@cache
def template_of(path: str) -> str:
    """Return a path without the patterns of its parameters."""
    return PATH_PARAMETER.sub(r"{\1}", path)


def filled(template: str, parameters: Mapping[str, str]) -> str:
    """Return the path with these parameters. Plain names are not passed to `quote`, because it is slow."""
    quoted = {name: text if _PLAIN.fullmatch(text) else quote(text, safe="") for name, text in parameters.items()}
    path = template.format_map(quoted)
    return Implied(path) if isinstance(parameters.get("namespace"), Implied) else path


def checked_name(what: str, name: str) -> str:
    """Return the name. Raises ConfigError if it is empty, or its namespace is. `what` is a word like "job"."""
    if not all(name.split("/")):
        raise empty_name(what, name)
    return name


def empty_name(what: str, given: str) -> ConfigError:
    both = f"neither the name nor the namespace may be empty, got {given!r:.99}"
    return ConfigError([Problem(what, both if given else "the name must not be empty")])


_JOB: Final = "/v1/jobs/{name:[^/:]+}"
_RUN: Final = "/v1/runs/{id:[^:]+}"
_QUEUE: Final = "/v1/queues/{namespace}/{name:[^/:]+}"

LIST_ALERTS: Route[alerts.AlertList] = Route("GET", "/v1/alerts")
LIST_CHANNELS: Route[alerts.ChannelList] = Route("GET", "/v1/channels")
DELETE_CHANNEL: Route[alerts.ChannelDeleted] = Route("DELETE", "/v1/channels/{name}")
TEST_CHANNEL: Route[alerts.ChannelTested] = Route("POST", "/v1/channels/{name}:test")
OPEN_SCHEDULER: Route[application_jobs.SchedulerOpened] = Route("POST", "/v1/schedulers")
LIST_APPLICATION_JOBS: Route[application_jobs.Changes] = Route("GET", "/v1/application-jobs")
DECLARE_APPLICATION_JOB: Route[application_jobs.Declared] = Route("POST", "/v1/application-jobs:declare")
WITHDRAW_APPLICATION_JOB: Route[application_jobs.Declared] = Route("POST", "/v1/application-jobs:withdraw")
CLAIM_RUN: Route[application_jobs.Claimed] = Route("POST", "/v1/application-jobs:claim")
FINISH_CLAIMED_RUN: Route[application_jobs.Finished] = Route("POST", "/v1/application-jobs:finish")
OPEN_CLIENT: Route[client_sessions.ClientOpened] = Route("POST", "/v1/clients")
RENEW_CLIENT: Route[client_sessions.ClientRenewed] = Route("POST", r"/v1/clients/{id:\d{1,15}}:renew")
CLOSE_CLIENT: Route[client_sessions.ClientClosed] = Route("DELETE", r"/v1/clients/{id:\d{1,15}}")
GET_STATUS: Route[cluster.Status] = Route("GET", "/v1/status")
IS_ALIVE: Route[Any] = Route("GET", "/livez")
IS_READY: Route[Any] = Route("GET", "/readyz")
GET_AUTHORITY: Route[Any] = Route("GET", "/v1/authority")
DIAGNOSE: Route[cluster.Diagnosis] = Route("GET", "/v1/doctor")
FOLLOW_EVENTS: Route[Any] = Route("GET", "/v1/events")
LIST_FLOWS: Route[flows.FlowList] = Route("GET", "/v1/flows")
GET_FLOW: Route[flows.FlowView] = Route("GET", "/v1/flows/{id:[^:]+}")
LIST_HEALTH: Route[health_checks.HealthList] = Route("GET", "/v1/health")
LIST_SLICES: Route[slice_mode.Slices] = Route("GET", "/v1/slices")
LIST_HISTORY: Route[history.History] = Route("GET", "/v1/history")
SEARCH_LOGS: Route[history.FoundLines] = Route("GET", "/v1/logs")
GET_JOB_HISTORY: Route[history.JobHistory] = Route("GET", _JOB + "/history")
EXPLAIN_SLOT: Route[history.SlotExplanation] = Route("GET", _JOB + "/slot")
GET_REPORT: Route[history.Report] = Route("GET", "/v1/report")
LIST_JOBS: Route[jobs.JobList] = Route("GET", "/v1/jobs")
CREATE_JOB: Route[jobs.JobView] = Route("POST", "/v1/jobs")
GET_JOB: Route[jobs.JobView] = Route("GET", _JOB)
PUT_JOB: Route[jobs.JobView] = Route("PUT", _JOB)
MOVE_JOB: Route[jobs.JobView] = Route("POST", _JOB + ":move")
DELETE_JOB: Route[jobs.JobDeleted] = Route("DELETE", _JOB)
RUN_JOB: Route[runs.RunView | runs.RunId] = Route("POST", _JOB + ":run")
PAUSE_JOB: Route[jobs.JobView] = Route("POST", _JOB + ":pause")
RESUME_JOB: Route[jobs.JobView] = Route("POST", _JOB + ":resume")
LIST_NEXT_SLOTS: Route[jobs.Slots] = Route("GET", _JOB + "/next")
LIST_RUNS_OF_JOB: Route[runs.RunList] = Route("GET", _JOB + "/runs")
READ_LEDGER: Route[jobs.Ledger] = Route("GET", _JOB + "/ledger")
EXPLAIN_JOB: Route[jobs.Explanation] = Route("GET", _JOB + "/explain")
PLAN_JOBS: Route[jobs_toml.Plan] = Route("POST", "/v1/plan")
APPLY_JOBS: Route[jobs_toml.Applied] = Route("POST", "/v1/apply")
EXPORT_JOBS: Route[Any] = Route("GET", "/v1/export")
LIST_LOCKS: Route[locks.LockList] = Route("GET", "/v1/locks")
GET_LOCK: Route[locks.LockView] = Route("GET", "/v1/locks/{namespace}/{name:[^/:]+}")
LIST_MEMBERS: Route[members.MemberList] = Route("GET", "/v1/members")
REMOVE_MEMBER: Route[members.MemberRemoved | members.Uninvited] = Route(
    "DELETE", "/v1/members/{name:[^/]+(?<!:drain)(?<!:undrain)(?<!:confirm-down)(?<!:hand-over)}"
)
TRANSFER_LEADERSHIP: Route[members.Leader] = Route("POST", "/v1/leader:transfer")
LIST_NAMESPACE_SETTINGS: Route[namespaces.NamespaceSettingsList] = Route("GET", "/v1/namespaces")
DELETE_NAMESPACE: Route[namespaces.NamespaceDeleted] = Route("DELETE", "/v1/namespaces/{namespace}")
GET_OVERVIEW: Route[overview.Overview] = Route("GET", "/v1/overview")
LIST_JOB_SUMMARIES: Route[overview.JobSummaries] = Route("GET", "/v1/overview/jobs")
LIST_UPCOMING_SLOTS: Route[overview.UpcomingSlots] = Route("GET", "/v1/overview/slots")
LIST_POOLS: Route[pools_and_calendars.PoolList] = Route("GET", "/v1/pools")
DELETE_POOL: Route[pools_and_calendars.RowDeleted] = Route("DELETE", "/v1/pools/{name}")
LIST_CALENDARS: Route[pools_and_calendars.CalendarList] = Route("GET", "/v1/calendars")
DELETE_CALENDAR: Route[pools_and_calendars.RowDeleted] = Route("DELETE", "/v1/calendars/{name}")
LIST_PROBLEMS: Route[problems.Problems] = Route("GET", "/v1/problems")
LIST_QUEUES: Route[queues.QueueList] = Route("GET", "/v1/queues")
PUT_ITEM: Route[queues.ItemPut] = Route("POST", _QUEUE + "/items")
CANCEL_ITEM: Route[queues.ItemChanged] = Route("POST", _QUEUE + ":cancel")
RESCHEDULE_ITEM: Route[queues.ItemChanged] = Route("POST", _QUEUE + ":reschedule")
PEEK_ITEMS: Route[queues.Peeked] = Route("GET", _QUEUE + "/items")
GET_CALL: Route[queues.CallView] = Route("GET", _QUEUE + "/items/{id:[0-9]{1,16}}/result")
LIST_REVISIONS: Route[revisions.RevisionList] = Route("GET", _JOB + "/revisions")
GET_REVISION: Route[revisions.RevisionWithDefinition] = Route("GET", _JOB + "/revisions/{number}")
COMPARE_REVISIONS: Route[revisions.Comparison] = Route("GET", _JOB + "/diff")
READ_RUN_LOG_LINES: Route[run_logs.LogLines] = Route("GET", _RUN + "/log/lines")
FIND_RUN_LOG_MATCHES: Route[run_logs.LogMatches] = Route("GET", _RUN + "/log/matches")
LIST_RUNS: Route[runs.RunList] = Route("GET", "/v1/runs")
GET_RUN: Route[runs.RunView] = Route("GET", _RUN)
LIST_SHARDS: Route[runs.ShardList] = Route("GET", _RUN + "/shards")
READ_RUN_LOG: Route[Any] = Route("GET", _RUN + "/log")
READ_RUN_PAYLOAD: Route[Any] = Route("GET", _RUN + "/payload")
CANCEL_RUN: Route[runs.RunView] = Route("POST", _RUN + ":cancel")
REPORT_DEFAULTS: Route[runs.DefaultsTaken] = Route("POST", _RUN + ":defaults")
SAVE_CHECKPOINT: Route[runs.CheckpointTaken] = Route("POST", _RUN + ":checkpoint")
LIST_SECRETS: Route[secrets.SecretList] = Route("GET", "/v1/secrets")
DELETE_SECRET: Route[secrets.SecretDeleted] = Route("DELETE", "/v1/secrets/{namespace}/{name}")
LIST_NAMESPACES: Route[shared_state.NamespaceList] = Route("GET", "/v1/state")
LIST_KEYS: Route[shared_state.KeyList] = Route("GET", "/v1/state/{namespace}/")
GET_KEY: Route[Any] = Route("GET", r"/v1/state/{namespace}/{key:[\s\S]+}")
PUT_KEY: Route[shared_state.Written] = Route("PUT", r"/v1/state/{namespace}/{key:[\s\S]+}")
SAVE_SNAPSHOT: Route[Any] = Route("GET", "/v1/snapshot")
RESTORE_SNAPSHOT: Route[snapshots.Restored] = Route("PUT", "/v1/snapshot")
PREVIEW_RESTORE: Route[snapshots.RestorePreview] = Route("POST", "/v1/snapshot:preview")
LIST_BACKUPS: Route[snapshots.BackupList] = Route("GET", "/v1/backups")
GET_BACKUP: Route[Any] = Route("GET", "/v1/backups/{name}")
LIST_TOKENS: Route[tokens.TokenList] = Route("GET", "/v1/tokens")
LIST_WORKERS: Route[workers.WorkerList] = Route("GET", "/v1/workers")
GET_WORKER: Route[workers.WorkerView] = Route("GET", "/v1/workers/{name:[^/:]+}")
IMPORT_WORKER_JOBS: Route[workers.Imported] = Route("POST", "/v1/workers:import")
