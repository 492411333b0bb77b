"""Reads jobs as people write them, and reports all problems of a document at once."""

from __future__ import annotations

from collections.abc import Generator, Mapping, Sequence
from dataclasses import field, replace
from typing import Any
from unicodedata import normalize

from peercron.core import limits
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import SIDE_BY_SIDE, Mode, Overlap
from peercron.core.model.resources import Resource
from peercron.core.model.task_kinds import ClassTask
from peercron.core.names import is_valid_job_name, is_valid_name
from peercron.core.reasons import split_flaw
from peercron.core.validation.jobs import flaw, flaws_of_moves
from peercron.core.validation.params import flaw_of_defaults
from peercron.errors import ConfigError, Problem
from peercron.first_use import dataclass, lazy_pattern
from peercron.formats.jobspec.conversion import convert, join_path, unknown_keys
from peercron.formats.jobspec.defaults import with_defaults
from peercron.formats.jobspec.health_checks import read_checks
from peercron.formats.jobspec.hidden_values import PLACEHOLDER_FLAW, keys_with_placeholders
from peercron.formats.jobspec.idle_keys import idle_keys, without_keys
from peercron.formats.jobspec.modes import locks_requests_by_value, read_mode, with_implied_mode
from peercron.formats.jobspec.params import without_required
from peercron.formats.jobspec.policies import read_policies
from peercron.formats.jobspec.problems import AddProblem, duration_ms
from peercron.formats.jobspec.resources import resource_steps
from peercron.formats.jobspec.schema import (
    DEFAULT_KEYS,
    DEFAULTS_OF_MODE,
    DOCUMENT_KEYS,
    JOB_KEYS,
    STORED_KEYS,
    JobTable,
)
from peercron.formats.jobspec.statuses import read_status
from peercron.formats.jobspec.task_kinds import read_task
from peercron.formats.jobspec.triggers import read_trigger
from peercron.system.text.mail_addresses import invalid_address

VERSION = 1
#: Characters that people write between the words of a name, and that names cannot contain.
_NOT_IN_NAMES = lazy_pattern(r"[\s:/,;|&+]+")


@dataclass(frozen=True, slots=True)
class JobSpec:
    """A parsed job: its definition, and the value of its key `paused`.

    If `paused` is None, storing the job neither pauses nor resumes it.
    """

    definition: Definition
    paused: bool | None = None
    status: JobStatus | None = None
    #: The job's former keys.
    moved_from: tuple[str, ...] = ()
    #: Whether `lock` was written without a namespace.
    has_short_lock: bool = field(default=False, compare=False)

    @property
    def key(self) -> str:
        return self.definition.key


@dataclass(frozen=True, slots=True)
class JobsDocument:
    """The content of a jobs.toml."""

    specs: tuple[JobSpec, ...] = ()
    owner: str = ""
    resources: tuple[Resource, ...] = ()
    #: The owners of further files that were merged into this one.
    more_owners: tuple[str, ...] = ()
    #: The type and the name of each resource that is only created, and never replaced.
    if_missing: frozenset[tuple[type, str]] = frozenset()

    @property
    def moves(self) -> tuple[tuple[str, str], ...]:
        """Pairs of a former key and the key of its job."""
        return tuple((old, spec.key) for spec in self.specs for old in spec.moved_from)

    @property
    def definitions(self) -> tuple[Definition, ...]:
        return tuple(spec.definition for spec in self.specs)


@dataclass(slots=True)
class _Problems:
    """Collects the problems of the table at `path`."""

    path: str
    found: list[Problem] = field(default_factory=list)

    def __call__(self, key: str, message: str) -> None:
        self.found.append(Problem(join_path(self.path, key), message))


def read_document(document: object, *, may_move: bool = True) -> JobsDocument:
    """Read the content of a jobs.toml. Raises ConfigError with every problem of every job.

    `may_move`: False refuses `moved_from`, for a caller that would not follow it.
    """
    steps = document_steps(document, may_move=may_move)
    while True:
        try:
            next(steps)
        except StopIteration as end:
            found: JobsDocument = end.value
            return found


def document_steps(
    document: object, *, may_move: bool = True, more_keys: tuple[str, ...] = ()
) -> Generator[None, None, JobsDocument]:
    """Do the same as `read_document`, but yield before each job.

    This lets an event loop do other work between two jobs. Parsing in a thread instead would compete with the event
    loop for the GIL.

    `more_keys`: further keys of the document, which the caller reads itself.
    """
    problems = _Problems("", _unknown_keys_of_document(document, more_keys))
    if not isinstance(document, dict):
        raise ConfigError(
            [Problem("", "must be a table with the keys of a jobs.toml: version, owner, defaults and jobs")]
        )
    owner = _read_head(document, problems)
    defaults = _read_defaults(document.get("defaults", {}), problems)
    specs = yield from _read_jobs(
        _tables_of_jobs(document.get("jobs", []), problems), owner, defaults, problems, may_move=may_move
    )
    resources, if_missing = yield from resource_steps(document, problems)
    if problems.found:
        raise ConfigError(problems.found)
    return JobsDocument(specs, owner, resources, if_missing=if_missing)


def completed_jobs(document: Mapping[str, object]) -> list[object]:
    """Return the table of each job of a document, completed with its [defaults].

    Raises ConfigError for unknown keys of the document, and for its version, owner and defaults. Jobs are not checked.
    """
    problems = _Problems("", _unknown_keys_of_document(document))
    _read_head(document, problems)
    defaults = _read_defaults(document.get("defaults", {}), problems)
    tables = _tables_of_jobs(document.get("jobs", []), problems)
    if problems.found:
        raise ConfigError(problems.found)
    return [with_defaults(table, defaults) for table in tables]


def read_job(table: object, *, path: str = "", owner: str = "", may_move: bool = False) -> JobSpec:
    """Read one job from a table of [[jobs]] or from a JSON body, which has the same keys.

    Raises ConfigError with every problem. `path` is where the table is in its document.
    """
    if not isinstance(table, dict):
        raise ConfigError([Problem(path, "must be a table")])
    spec = _read_keys(table, path=path, owner=owner, may_move=may_move)
    if idle := idle_keys(table):
        raise ConfigError([Problem(join_path(path, key), message) for key, message in idle.items()])
    return spec


def _read_keys(table: dict[str, object], *, path: str, owner: str = "", may_move: bool = False) -> JobSpec:
    """Do the same as `read_job`, but accept keys without effect."""
    problems = _Problems(path)
    job, problems.found = convert(with_implied_mode(table), JobTable, path)
    if job is None:
        raise ConfigError(problems.found)
    for key in keys_with_placeholders(table):
        problems(key, PLACEHOLDER_FLAW)
    if job.queue and not job.concurrency.per_node:  # the default of 1 would defeat a higher `per_job`
        job.concurrency.per_node = job.concurrency.per_job
    definition, status = _definition(job, owner, problems), read_status(job, problems)
    if job.overlap is None and locks_requests_by_value(definition):
        definition = replace(definition, overlap=Overlap.ALLOW)
    moved_from = read_moved_from(job, problems, may_move=may_move)
    if not problems.found and (reason := flaw(definition) or flaw_of_defaults(definition)):
        problems(*split_flaw(reason))  # the cluster would refuse the definition
    if not problems.found:
        _check_effects(definition, problems)
    if problems.found:
        raise ConfigError(problems.found)
    has_short_lock = bool(definition.lock) and definition.lock != job.lock
    return JobSpec(definition, job.paused, status, moved_from, has_short_lock)


def _check_effects(definition: Definition, add_problem: AddProblem) -> None:
    """Refuse the keys that would not do what they say. The cluster accepts them, so that stored jobs go on running."""
    if definition.mailto and (wrong := invalid_address(definition.mailto)) is not None:
        add_problem("mailto", f"must be addresses like ops@example.org, with commas between them; got {wrong!r:.80}")
    if len(definition.after) == 1 and definition.flow != SIDE_BY_SIDE:
        add_problem("flow", "applies only to the job that begins a flow, and this job is a later step; move it there")
    takes_items = definition.queue and definition.mode is not Mode.QUEUE
    if definition.lock_per and takes_items and not isinstance(definition.task, ClassTask):
        add_problem("lock_per", "an item sets no param, so all items would take one lock; give them a group instead")


def _unknown_keys_of_document(document: object, more_keys: tuple[str, ...] = ()) -> list[Problem]:
    """Return a problem for each unknown key. If the key is allowed elsewhere in the file, the message says where."""
    places = {**dict.fromkeys(JOB_KEYS, "a job: write it below [[jobs]]"), **dict.fromkeys(DEFAULT_KEYS, "[defaults]")}
    return [
        Problem(problem.path, f"belongs to {places[problem.path]}") if problem.path in places else problem
        for problem in unknown_keys(document, "", (*DOCUMENT_KEYS, *more_keys))
    ]


def _read_head(document: Mapping[str, object], add_problem: AddProblem) -> str:
    """Check the version and return the owner."""
    version, owner = document.get("version", VERSION), document.get("owner", "")
    if version not in (VERSION, str(VERSION)) or isinstance(version, bool):
        add_problem("version", f"must be {VERSION}; got {version!r}")
    if not isinstance(owner, str) or len(owner) > limits.NAME_LENGTH_MAX:
        add_problem("owner", f"must be text of at most {limits.NAME_LENGTH_MAX} characters")
        return ""
    return owner


def _tables_of_jobs(jobs: object, add_problem: AddProblem) -> Sequence[object]:
    if isinstance(tables := _list_of_jobs(jobs), list | tuple):
        return tables
    add_problem("jobs", "must be a list of tables, each starting with [[jobs]]")
    return ()


def _list_of_jobs(jobs: object) -> object:
    """Convert jobs that are written as [jobs.NAME] or as one [jobs] to a list. Return any other value unchanged."""
    if not isinstance(jobs, dict) or not jobs:
        return jobs
    if isinstance(jobs.get("name"), str):
        return [jobs]
    return [{"name": name} | table for name, table in jobs.items()] if _has_only_tables(jobs) else jobs


def _has_only_tables(jobs: Mapping[str, object]) -> bool:
    return all(isinstance(table, dict) for table in jobs.values())


def _read_jobs(
    jobs: Sequence[object], owner: str, defaults: Mapping[str, object], problems: _Problems, *, may_move: bool
) -> Generator[None, None, tuple[JobSpec, ...]]:
    specs, paths = dict[str, JobSpec](), dict[str, str]()
    for n, table in enumerate(jobs):
        yield
        path = f"jobs[{n}]"
        try:
            spec = read_job(with_defaults(table, defaults), path=path, owner=owner, may_move=may_move)
        except ConfigError as error:
            problems.found += error.problems
            continue
        if spec.key in specs:
            problems(f"{path}.name", f"must be unique; there are two jobs {spec.key}")
        specs[spec.key], paths[spec.key] = spec, path
    for key, reason in flaws_of_moves(specs, JobsDocument(tuple(specs.values())).moves):
        problems(f"{paths[key]}.moved_from", split_flaw(reason)[1])
    return tuple(specs.values())


def _definition(table: JobTable, owner: str, add_problem: AddProblem) -> Definition:
    # Unicode can write ä as one character or as two. Both must give the same name.
    name = normalize("NFC", table.name.strip())
    for key, text, is_valid, letters in (
        ("name", name, is_valid_job_name, "letters"),
        ("namespace", table.namespace, is_valid_name, "ASCII letters"),
    ):
        if not is_valid(text):
            form = f"1 to {limits.NAME_LENGTH_MAX} {letters}, digits, dots, dashes and underscores"
            instead = _NOT_IN_NAMES.sub("-", text).strip("-.")
            hint = f"; write {instead}" if is_valid(instead) else ""
            add_problem(key, f"must be {form}, and must not start with a dot or a dash{hint}")
    return Definition(
        name=name,
        namespace=table.namespace,
        owner=table.owner if table.owner is not None else owner,
        trigger=read_trigger(table, add_problem),
        task=read_task(table, add_problem),
        overlap=table.overlap or Overlap.FORBID,
        is_forbid_explicit=table.overlap is Overlap.FORBID,
        guarantee=table.guarantee,
        **_stored_values(table, add_problem),
        on_disconnect=table.on_disconnect,
        checks=read_checks(table.checks, add_problem),
        description=(table.description or "").strip(),
        tags=tuple(dict.fromkeys(table.tags)),
        **read_mode(table, add_problem),
        **read_policies(table, add_problem),
    )


def _stored_values(table: JobTable, add_problem: AddProblem) -> dict[str, Any]:
    """Return the fields of the definition for the keys that are declared with `stored_as`."""
    return {
        field: duration_ms(key, value, add_problem) if JOB_KEYS[key].duration else value
        for field, key in STORED_KEYS.items()
        if (value := getattr(table, key)) is not None
    }


# Functions for the table [defaults].


def _read_defaults(defaults: object, problems: _Problems) -> dict[str, object]:
    """Return the table [defaults], or an empty one if it has problems."""
    of_one_job = {f"defaults.{key}" for key in JOB_KEYS if key not in DEFAULT_KEYS}
    found = [
        Problem(problem.path, "cannot be a default; set it in each job") if problem.path in of_one_job else problem
        for problem in unknown_keys(defaults, "defaults", DEFAULT_KEYS)
    ]
    if not found and isinstance(defaults, dict):
        # Check the values here, once. Otherwise each job would report the same problem.
        job = {"name": "x", "schedule": "0 0 * * *", "shell": "x"} | _mode_that_allows(defaults) | defaults
        job |= {"pool": "x"} if "priority" in defaults and not defaults.get("pool") else {}
        job |= {"crontab": True} if "cron_settings" in defaults else {}
        job |= {"params": without_required(defaults["params"])} if "params" in defaults else {}
        job = without_keys(job, ["keep_result", "require"])  # few jobs may have these, so each such job checks them
        job |= {"retry": {"max": 1} | retry} if isinstance(retry := job.get("retry"), dict) else {}
        job |= {"slice": job.get("slice", "1d")} if job.get("mode") == Mode.SLICE else {}
        try:
            _read_keys(job, path="defaults")
        except ConfigError as error:
            found += error.problems
    problems.found += found
    return dict(defaults) if isinstance(defaults, dict) and not found else {}


def _mode_that_allows(defaults: Mapping[str, object]) -> dict[str, object]:
    """The defaults are checked by applying them to a dummy job. Return the `mode` or `queue` that this job needs."""
    if defaults.get("mode") == Mode.QUEUE.value:
        return {"queue": "x"}
    modes = [mode for key, mode in DEFAULTS_OF_MODE.items() if key in defaults]
    return {"mode": modes[0].value} if modes else {}


def read_moved_from(table: JobTable, add_problem: AddProblem, *, may_move: bool) -> tuple[str, ...]:
    """Return the former keys of a job. As in `after`, a name without a namespace is in that of the job."""
    names = (table.moved_from,) if isinstance(table.moved_from, str) else table.moved_from
    if names and not may_move:
        add_problem("moved_from", "allowed only in a file for `peercron apply`; `peercron job move` renames one job")
    if len(names) > limits.MOVED_FROM_MAX:
        add_problem("moved_from", f"must have at most {limits.MOVED_FROM_MAX} names")
        return ()
    keys = [normalize("NFC", name if "/" in name else f"{table.namespace}/{name}") for name in map(str.strip, names)]
    for name, key in zip(names, keys, strict=True):
        namespace, _, short = key.partition("/")
        if not (is_valid_name(namespace) and is_valid_job_name(short)):
            add_problem("moved_from", f"must be the name of a job, such as old or ops/old; got {name!r:.80}")
    return tuple(dict.fromkeys(keys))
