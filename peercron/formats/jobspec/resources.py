"""The calendars, pools, channels and namespaces of a job file: their keys, and how they are read and rendered."""

from __future__ import annotations

import re
from collections.abc import Generator, Iterable, Iterator, Mapping
from typing import Annotated, Any, Final

from peercron.core import limits
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.namespaces import GroupScopes, Namespace
from peercron.core.model.pools import NO_RATE, Rate, format_rate, parse_rate
from peercron.core.model.resources import NOUNS, DeclaredCalendar, DeclaredChannel, DeclaredPool, Resource
from peercron.core.model.tokens import NAMESPACE_SCOPES, Scope
from peercron.core.reasons import split_flaw
from peercron.core.row_copies import replace
from peercron.core.schedule.zones import similar_zone, zone_named
from peercron.core.validation.resources import flaw_of_resource
from peercron.errors import ConfigError, Problem
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.conversion import convert, join_path
from peercron.formats.jobspec.hidden_values import PLACEHOLDER_FLAW, keys_with_placeholders
from peercron.formats.jobspec.inner_tables import Table
from peercron.formats.jobspec.keys import Key
from peercron.formats.jobspec.problems import AddProblem
from peercron.formats.jobspec.references import parse_reference, render_reference
from peercron.system.redaction.credentials import shown_address
from peercron.system.text.mail_addresses import invalid_address

#: Kinds of channels whose address is a secret. The address must stay in a file on the nodes.
SECRET_KINDS: Final = frozenset(
    {
        ChannelKind.SLACK,
        ChannelKind.TEAMS,
        ChannelKind.DISCORD,
        ChannelKind.DINGTALK,
        ChannelKind.FEISHU,
        ChannelKind.WECOM,
    }
)
#: Kinds of channels that may have a second secret: an access token, or a signing secret.
TOKEN_KINDS: Final = frozenset({ChannelKind.NTFY, ChannelKind.DINGTALK, ChannelKind.FEISHU})
#: Kinds of channels that need a target. Other kinds read their target from a file or use a default.
TARGET_KINDS: Final = frozenset({ChannelKind.MAIL, ChannelKind.WEBHOOK, ChannelKind.COMMAND})
#: The beginning of a URL with a password.
_PASSWORD: Final = lazy_pattern(r"https?://[^/@]*:[^/@]*@", re.IGNORECASE)
_URL: Final = lazy_pattern(r"https?://[^/\s]+\S*$", re.IGNORECASE)
_CHANNEL_TEXTS: Final = ("target", "file", "digest", "quiet", "timezone")
_Owner = Annotated[str | None, Key("who manages it; default: the `owner` of the file")]
_IfMissing = Annotated[bool, Key("only create it: if the cluster has one of this name, that stays as it is")]


class CalendarEntry(Table):
    """A named set of days, which jobs include or exclude."""

    name: Annotated[str, Key("the name that jobs give in `calendar`", form="name")]
    days: Annotated[
        tuple[str, ...],
        Key(
            "days such as 2026-12-25, 2026-12-24..2027-01-01 (a range), 12-25 (every year) or sat (every week)",
            limits={"minItems": 1, "maxItems": limits.CALENDAR_RULES_MAX},
        ),
    ]
    if_missing: _IfMissing = False
    owner: _Owner = None


class PoolEntry(Table):
    """A limit on the attempts of several jobs."""

    name: Annotated[str, Key("the name that jobs give in `pool`", form="name")]
    size: Annotated[
        int,
        Key("how many attempts may run at a time; 0: none", limits={"minimum": 0, "maximum": limits.POOL_SIZE_MAX}),
    ]
    rate: Annotated[
        str | None, Key("how many attempts may start in any period, like `14/s` or `100/15m`; missing: any number")
    ] = None
    if_missing: _IfMissing = False
    owner: _Owner = None


class ChannelEntry(Table):
    """A way to send alerts. Its secrets stay on the nodes."""

    name: Annotated[str, Key("the name that jobs give in `notify`", form="name")]
    kind: Annotated[ChannelKind, Key("how the channel reaches people")]
    target: Annotated[str, Key("mail addresses separated by commas, a URL or a shell command")] = ""
    file: Annotated[str, Key("absolute path of the file on each node that has the secret URL or key")] = ""
    token: Annotated[
        dict[str, object] | None,
        Key(
            "where each node reads the access token of ntfy, or the signing secret of dingtalk or feishu",
            form="reference",
        ),
    ] = None
    digest: Annotated[str, Key("time of day, like 07:00, at which a summary of the last day is sent")] = ""
    quiet: Annotated[str, Key("hours like 22:00-07:00, in which messages are held back")] = ""
    timezone: Annotated[
        str, Key("time zone of messages, `digest` and `quiet`; default: UTC, but a message about jobs has their zone")
    ] = ""
    cluster: Annotated[
        bool | None, Key("whether the channel hears of nodes, disks, clocks and certificates; missing: no change")
    ] = None
    if_missing: _IfMissing = False
    owner: _Owner = None


class NamespaceEntry(Table):
    """The namespace of a team."""

    name: Annotated[str, Key("the name that jobs give in `namespace`", form="name")]
    workers: Annotated[tuple[str, ...], Key("the groups of workers on which the team may run jobs")] = ()
    pools: Annotated[tuple[str, ...], Key("the pools that its jobs may use besides those named NAMESPACE.NAME")] = ()
    channels: Annotated[tuple[str, ...], Key("the channels that its jobs may notify")] = ()
    allow: Annotated[
        dict[str, object] | None,
        Key('the scopes of each group of a sign-in proxy, like {shop-devs = ["jobs", "data"]}'),
    ] = None
    if_missing: _IfMissing = False
    owner: _Owner = None


#: Key of a document -> the type of its entries.
RESOURCE_TABLES: Final[dict[str, type[Table]]] = {
    "calendars": CalendarEntry,
    "pools": PoolEntry,
    "channels": ChannelEntry,
    "namespaces": NamespaceEntry,
}
_MOST: Final = {
    "calendars": limits.CALENDARS_MAX,
    "pools": limits.POOLS_MAX,
    "channels": limits.CHANNELS_MAX,
    "namespaces": limits.NAMESPACES_MAX,
}


def resource_steps(
    document: Mapping[str, object], add_problem: AddProblem
) -> Generator[None, None, tuple[tuple[Resource, ...], frozenset[tuple[type, str]]]]:
    """Return the resources of a document, and the type and name of those with `if_missing`.

    Reports all their problems. Yields before each resource.
    """
    if_missing = set[tuple[type, str]]()
    owner = document.get("owner")
    found: dict[tuple[str, str], Resource] = {}
    for section, kind in RESOURCE_TABLES.items():
        for path, table in _entries(section, document.get(section, []), add_problem):
            yield
            try:
                resource = _read_resource(table, kind, path, owner if isinstance(owner, str) else "")
            except ConfigError as error:
                for problem in error.problems:
                    add_problem(problem.path, problem.message)
                continue
            if found.setdefault((section, resource.name), resource) is not resource:
                add_problem(f"{path}.name", f"must be unique; there are two {section} {resource.name}")
            if isinstance(table, dict) and table.get("if_missing"):
                if_missing.add((type(resource), resource.name))
    return tuple(found.values()), frozenset(if_missing)


def _entries(section: str, given: object, add_problem: AddProblem) -> list[tuple[str, object]]:
    """Return the path and the table of each entry. Entries are written like [[pools]], or like [pools.NAME]."""
    if not isinstance(given, list | tuple | dict) or (isinstance(given, dict) and isinstance(given.get("name"), str)):
        add_problem(section, f"must be a list of tables, each starting with [[{section}]]")
    elif len(given) > _MOST[section]:
        add_problem(section, f"must be at most {_MOST[section]}; got {len(given)}")
    elif isinstance(given, dict):
        return [
            (f"{section}.{name}", {"name": name} | table if isinstance(table, dict) else table)
            for name, table in given.items()
        ]
    else:
        return [(f"{section}[{number}]", table) for number, table in enumerate(given)]
    return []


def _read_resource(table: object, kind: type[Table], path: str, owner: str) -> Resource:
    if not isinstance(table, dict):
        raise ConfigError([Problem(path, "must be a table")])
    entry, problems = convert(table, kind, path)

    def add_problem(key: str, message: str) -> None:
        problems.append(Problem(join_path(path, key), message))

    resource: Resource
    if isinstance(entry, CalendarEntry):
        resource = DeclaredCalendar(entry.name, entry.days)
    elif isinstance(entry, PoolEntry):
        resource = DeclaredPool(entry.name, entry.size, rate=_read_rate(entry.rate, add_problem))
    elif isinstance(entry, ChannelEntry):
        resource = read_channel(entry, add_problem)
    elif isinstance(entry, NamespaceEntry):
        allow = _read_allow(entry.allow or {}, add_problem)
        resource = Namespace(entry.name, workers=entry.workers, pools=entry.pools, channels=entry.channels, allow=allow)
    if isinstance(own := table.get("owner"), str) and len(owner := own) > limits.NAME_LENGTH_MAX:
        add_problem("owner", f"must be text of at most {limits.NAME_LENGTH_MAX} characters")
    if not problems and (reason := flaw_of_resource(resource)):
        add_problem(*split_flaw(reason))
    if problems:
        raise ConfigError(problems)
    return replace(resource, owner=owner)


def _read_allow(given: Mapping[str, object], add_problem: AddProblem) -> GroupScopes:
    found = []
    for group, scopes in given.items():
        if isinstance(scopes, list | tuple) and scopes and all(scope in NAMESPACE_SCOPES for scope in scopes):
            found.append((group, tuple(map(Scope, dict.fromkeys(scopes)))))
        else:
            add_problem(
                "allow", f"group {group!r:.80} must have a list of one or more of {', '.join(NAMESPACE_SCOPES)}"
            )
    return tuple(sorted(found))


def _read_rate(text: str | None, add_problem: AddProblem) -> Rate | None:
    try:
        rate = NO_RATE if text is None else parse_rate(text)
    except ValueError as error:
        add_problem("rate", str(error))
        return None
    return None if rate == NO_RATE else rate


def read_channel(entry: ChannelEntry, add_problem: AddProblem) -> DeclaredChannel:
    """Return a channel, and report the problems that `core.validation` does not find. No message quotes a secret."""
    for key, flaw in _flaws_of_channel(entry):
        add_problem(key, flaw)
    token = parse_reference("token", entry.token, add_problem, ()) if entry.token is not None else None
    texts = {key: getattr(entry, key) for key in _CHANNEL_TEXTS}
    return DeclaredChannel(entry.name, entry.kind, **texts, token=token, cluster=entry.cluster)


def _flaws_of_channel(entry: ChannelEntry) -> Iterator[tuple[str, str]]:
    """Yield each wrong key of a channel, and what is wrong with it."""
    kind, target, file, timezone = entry.kind, entry.target, entry.file, entry.timezone
    if kind in SECRET_KINDS and target:
        yield (
            "target",
            f"must be empty with {kind}: the URL is a secret; put it into a file on each node, and set `file` (--file)",
        )
    elif kind in TARGET_KINDS and not target:
        yield "target", "required: mail addresses, a URL or a command"
    elif target and (flaw := _flaw_of_target(kind, target)):
        yield "target", flaw
    if kind is ChannelKind.PAGERDUTY and not file:
        yield "file", "required: the path of a file with the integration key"
    elif file and not file.startswith("/"):  # it may be the secret itself
        yield "file", "must be an absolute path, because each node reads the file"
    if entry.token is not None and kind not in TOKEN_KINDS:
        yield "token", "is only for ntfy, dingtalk and feishu; other channels have their secret in `file` (--file)"
    if timezone and zone_named(timezone) is None:
        similar = similar_zone(timezone)
        hint = f"; did you mean {similar}?" if similar else ""
        yield "timezone", f"there is no time zone {timezone!r:.80}{hint}"


def _flaw_of_target(kind: ChannelKind, target: str) -> str:
    """Return what is wrong with a channel's target (mail addresses or a URL), or "" if the target is valid."""
    if list(keys_with_placeholders(target)):
        return PLACEHOLDER_FLAW
    if kind is ChannelKind.MAIL:
        if (wrong := invalid_address(target)) is not None:
            return f"{wrong!r:.80} is not an address like ops@example.org"
        if user := next((name for each in target.split(",") if (name := each.strip()) and "@" not in name), ""):
            return f"{user!r:.80} has no domain; write {user:.80}@example.org, or {user:.80}@localhost for a local user"
        return ""
    if kind is not ChannelKind.COMMAND:
        if not _URL.match(target):
            return f"must be a URL that begins with http:// or https://, not {shown_address(target)!r:.80}"
        if _PASSWORD.match(target):
            return "must not have a password; put such a URL into a file on each node, and set `file` (--file)"
    return ""


def render_resource(resource: Resource, owner: str = "") -> dict[str, Any]:
    """Return a resource as a table. Keys with their default value are left out. `owner` is that of the document."""
    return _render_settings(resource) | ({} if resource.owner in ("", owner) else {"owner": resource.owner})


def _render_settings(resource: Resource) -> dict[str, Any]:
    if isinstance(resource, DeclaredCalendar):
        return {"name": resource.name, "days": list(resource.rules)}
    if isinstance(resource, DeclaredPool):
        rate = {"rate": format_rate(resource.rate)} if resource.rate else {}
        return {"name": resource.name, "size": resource.size} | rate
    if isinstance(resource, Namespace):
        return {key: value for key, value in render_namespace(resource).items() if value}
    table: dict[str, Any] = {"name": resource.name, "kind": str(resource.kind)}
    table |= {key: text for key in _CHANNEL_TEXTS if (text := getattr(resource, key))}
    table |= {"token": render_reference(resource.token)} if resource.token is not None else {}
    return table | ({} if resource.cluster is None else {"cluster": resource.cluster})


def render_namespace(row: Namespace) -> dict[str, Any]:
    """Return the settings of a namespace as a table with all its keys."""
    return {
        "name": row.name,
        "workers": list(row.workers),
        "pools": list(row.pools),
        "channels": list(row.channels),
        "allow": {group: list(map(str, scopes)) for group, scopes in row.allow},
    }


def by_section(resources: Iterable[Resource]) -> dict[str, list[Resource]]:
    """Return the resources under their keys in a document. A key without any is left out."""
    sections: dict[str, list[Resource]] = {}
    for resource in resources:
        sections.setdefault(f"{NOUNS[type(resource)]}s", []).append(resource)
    return sections
