"""The table of all settings, and their raw values from flags, environment and node.toml."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from difflib import get_close_matches
from enum import Enum, auto
from pathlib import Path
from typing import Any

from peercron.core.limits import NODE_RUNS_MAX, NODE_RUNS_MAX_MAX, NODE_RUNS_MAX_MIN
from peercron.core.portable_text import is_printable
from peercron.errors import Problem
from peercron.first_use import dataclass
from peercron.system.text.decoding import TextError, decode_text, with_newlines
from peercron.system.text.toml_errors import cure


class Kind(Enum):
    """How the text of a setting is parsed."""

    TEXT = auto()
    LIST = auto()  # the text "a,b", a list in node.toml, or a repeated flag
    TABLE = auto()  # the text "a=1,b=2", a table in node.toml, or a repeated flag
    SWITCH = auto()
    PATH = auto()
    NUMBER = auto()  # a whole number


@dataclass(frozen=True, slots=True)
class Field:
    """One setting. `key` is its name in node.toml, from which the names of the flag and the variable are derived."""

    key: str
    form: str
    help: str
    kind: Kind = Kind.TEXT
    default: Any = ""
    choices: tuple[str, ...] = ()
    #: True: the value can be a URL with a password. Errors never quote it.
    is_secret: bool = False

    @property
    def flag(self) -> str:
        """The setting's flag on the command line."""
        return "--tag" if self.key == "tags" else "--" + self.key.replace("_", "-")

    @property
    def variable(self) -> str:
        """The setting's environment variable."""
        return "PEERCRON_" + self.flag[2:].replace("-", "_").upper()


FIELDS = (
    Field(
        "peers", "HOST[:PORT],…",
        "All nodes of the cluster, including this one. The default port is 7400. Example: a,b,c.",
        Kind.LIST, (),
    ),
    Field(
        "self", "HOST:PORT",
        "Address at which the other nodes reach this one. Default: the address in --peers that belongs to this host. "
        "With --join, the default is the address from which this host reaches the members.",
    ),
    Field(
        "name",
        "NAME",
        "Name of this node. Default: the host of --self, or HOST-PORT if nodes share a host. An IPv6 address gets "
        "dashes for its colons, and none at its start.",
    ),
    Field("http", "HOST:PORT", "Address for HTTP. Default: the host of --self, with its port + 1000."),
    Field("data_dir", "DIR", "Directory for the data of this node. Default: ./peercron-data/<name>.", Kind.PATH, None),
    Field(
        "join", "HOST[:PORT],…",
        "Join a running cluster through any of these members. Use it instead of --peers. Example: a:7400.",
        Kind.LIST, (),
    ),
    Field(
        "role", "ROLE",
        "A voter votes and runs jobs, a witness only votes, and a learner only runs jobs. "
        "Default: a member keeps its role. A new node gets the role in its invitation, or else becomes a voter.",
        choices=("voter", "witness", "learner"),
    ),
    Field(
        "expect", "N",
        "Number of nodes that start a new cluster together. --peers is then a DNS name that resolves to all of them.",
        Kind.NUMBER, 0,
    ),
    Field(
        "bootstrap", "0|1",
        "With 0, a node without data never starts a new cluster. It only joins a running one.",
        Kind.NUMBER, 1,
    ),
    Field(
        "recover_after", "DURATION",
        "With --expect: recover the cluster when most of its voters have been absent from DNS this long. This can lose "
        "writes, and run jobs twice. Example: 2m. Default: never.",
    ),
    Field(
        "rejoin", "",
        "Join as a new member if the cluster has removed this node, or if the data of this node is lost.",
        Kind.SWITCH, default=False,
    ),
    Field(
        "leave_on_terminate", "",
        "Leave the cluster when SIGTERM or Ctrl-C stops this node. Set it on nodes that will not come back.",
        Kind.SWITCH, default=False,
    ),
    Field(
        "stop_wait", "DURATION",
        "How long a node that is told to stop waits for its runs, before it ends them. It gets no new runs meanwhile. "
        "A second SIGTERM or Ctrl-C ends the wait. Default: 1m.",
        default="1m",
    ),
    Field("dc", "NAME", "Data centre of this node, for the placement of jobs. Example: eu-1."),
    Field("tags", "K=V", "Tag of this node, for the placement of jobs; repeatable. Example: disk=ssd.", Kind.TABLE, {}),
    Field(
        "import", "MODULE", "Python module whose Job classes become jobs; repeatable. Example: acme.jobs.",
        Kind.LIST, (),
    ),
    Field(
        "import_env", "NAME",
        "Environment variable that the node passes to the modules of --import; repeatable. Example: SHOP_*. "
        "A single * passes all variables except PEERCRON_*.",
        Kind.LIST, (),
    ),
    Field(
        "guardian_socket", "FILE",
        "Socket of peercron-guardian.socket. systemd then runs the jobs in a unit of their own, so that they outlive a "
        "restart of the node's unit. deploy/systemd/peercron.service sets it.",
        Kind.PATH, None,
    ),
    Field("seed", "FILE", "File of jobs (jobs.toml) to apply once if the cluster has no jobs.", Kind.PATH, None),
    Field(
        "secret_file", "FILE",
        "File with the cluster secret, the same on all nodes. Required if any address is not loopback, except with "
        "--insecure.",
        Kind.PATH, None,
    ),
    Field(
        "second_secret_file", "FILE",
        "File with another secret that this node accepts too, while the secret of the cluster is being changed.",
        Kind.PATH, None,
    ),
    Field(
        "first_token", "FILE",
        "Start a new cluster with an access token. Each node that starts the cluster writes the token to this file.",
        Kind.PATH, None,
    ),
    Field(
        "insecure", "", "Trust the network: need no TLS, and no secret although other machines can reach the nodes.",
        Kind.SWITCH, default=False,
    ),
    Field(
        "tls", "MODE",
        "With auto, the node issues and renews its own certificate, under an authority that is derived from the "
        "secret. With off, it uses TLS only if --tls-cert is given. Default: the setting of the cluster. A new cluster "
        "has auto, unless all its addresses are loopback.",
        choices=("off", "auto"),
    ),
    Field(
        "tls_name", "NAME",
        "Further name or IP address for the certificate of --tls auto; repeatable. Example: cron.example.org.",
        Kind.LIST, (),
    ),
    Field("tls_cert", "FILE", "Certificate chain (PEM) for HTTP and for connections between nodes.", Kind.PATH, None),
    Field("tls_key", "FILE", "Private key (PEM) of --tls-cert.", Kind.PATH, None),
    Field(
        "tls_ca", "FILE",
        "Certificate authorities (PEM). One of them must have signed the certificate of every other node.",
        Kind.PATH, None,
    ),
    Field(
        "durability", "MODE",
        "With fsync, acknowledged writes survive a power failure. With memory, they may be lost.",
        default="fsync", choices=("fsync", "memory"),
    ),
    Field(
        "profile", "NAME", "Timeouts for the network between the nodes. demo is for short tests on one host.",
        default="lan", choices=("lan", "wan", "demo"),
    ),
    Field("log_format", "FORMAT", "Format of the log on stderr.", default="text", choices=("text", "json")),
    Field(
        "log_level", "LEVEL", "Lowest level that is logged.",
        default="info", choices=("debug", "info", "warning", "error"),
    ),
    Field(
        "log_job_output", "",
        "Also write each line that a job prints on this host to the log, with its time, job, run and attempt.",
        Kind.SWITCH, default=False,
    ),
    Field(
        "remove_dead_after", "DURATION",
        "Remove members that have been unreachable for this long. Set it on all nodes. Example: 24h. Default: never.",
    ),
    Field(
        "runs_max", "N",
        f"Maximum number of runs that the cluster places on this node at the same time, from {NODE_RUNS_MAX_MIN} to "
        f"{NODE_RUNS_MAX_MAX:,}. Further runs wait, or go to other nodes. Default: {NODE_RUNS_MAX}.",
        Kind.NUMBER,
        NODE_RUNS_MAX,
    ),
    Field(
        "lost_after_max", "DURATION",
        "Longest time for which an attempt on this node goes on after the node has lost the cluster. It limits the "
        "`lost_after` of all jobs, and the growth of a member's lease. With 0s, attempts end with the node's lease. "
        "Default: 30d.",
        default="30d",
    ),
    Field(
        "archive", "DIR",
        "Directory, such as a mounted share, for compressed copies of the outputs of this node's runs.",
        Kind.PATH, None,
    ),
    Field(
        "backup_dir", "DIR",
        "Directory, such as a mounted share, for the snapshots that this node saves by itself. "
        "Default: backups in the data directory.",
        Kind.PATH, None,
    ),
    Field(
        "keep_history", "DURATION", "How long this node remembers ended runs. Default: 90d.", default="90d",
    ),
    Field(
        "keep_audit", "DURATION", "How long this node keeps the entries of the audit log. Default: 365d.",
        default="365d",
    ),
    Field(
        "history_max", "SIZE",
        "Maximum size of the history of ended runs. When it is full, the jobs with the most runs lose their "
        "oldest ones. Default: 1GiB.",
        default="1GiB",
    ),
    Field(
        "keep_output", "DURATION",
        "How long this node keeps the outputs of its runs, and its copies of other nodes' outputs. Default: no limit.",
    ),
    Field(
        "output_max", "SIZE",
        "Maximum total size of the outputs of this node's runs. Its copies of other nodes' outputs have a separate "
        "limit of the same size. At either limit, the jobs that use the most space lose their oldest outputs. "
        "Default: 256MiB.",
        default="256MiB",
    ),
    Field(
        "smtp", "SERVER",
        "Mail server for alerts and job output: HOST:PORT, or with a login smtp://USER@HOST:587 or "
        "smtps://USER@HOST:465. Default: the sendmail program of this host.",
        is_secret=True,
    ),
    Field(
        "smtp_password_file", "FILE",
        "File with the password of the user in --smtp. Without it, the URL must have USER:PASSWORD.",
        Kind.PATH, None,
    ),
    Field(
        "beat", "URL",
        "Request this URL each minute while the cluster plans slots. An outside service can raise an alarm when "
        "the requests stop. Set it on all nodes.",
    ),
    Field(
        "dashboard_url", "URL",
        "URL at which people open the dashboard, such as https://cron.example.org. Alerts then link to the run. "
        "Set it on all nodes.",
    ),
    Field(
        "proxy", "URL",
        "Forward proxy for alerts, --beat, `ping` and HTTP jobs, such as http://proxy:3128. With env, HTTPS_PROXY and "
        "HTTP_PROXY name it. Calls to nodes, to loopback and to the hosts in NO_PROXY are direct. Default: no proxy.",
        is_secret=True,
    ),
    Field(
        "trusted_proxies", "ADDRESS,…",
        "IP addresses or networks of the reverse proxies that sign users in. Example: 10.0.0.5.",
        Kind.LIST, (),
    ),
    Field("proxy_user_header", "NAME", "Header in which a trusted proxy names the user. Example: X-Forwarded-User."),
    Field(
        "proxy_groups_header", "NAME",
        "Header in which a trusted proxy lists the user's groups, separated by commas. Example: X-Forwarded-Groups.",
    ),
    Field(
        "proxy_scopes", "K=V",
        "Scopes of a group of such users in all namespaces; repeatable. * is every user. "
        "Example: ops=admin,dev=run+data,*=read.",
        Kind.TABLE, None,
    ),
    Field(
        "proxy_secret_file", "FILE",
        "File with the secret that a trusted proxy must send as the Basic password. Required with --trusted-proxies.",
        Kind.PATH, None,
    ),
    Field("mail_from", "ADDRESS", "Sender of mail. Default: peercron@<hostname>."),
    Field(
        "cluster", "NAME", "Name of the cluster. Nodes with another cluster name are rejected. Default: peercron.",
        default="peercron",
    ),
)  # fmt: skip


def _as_for_nodes(key: str, text: str = "") -> Field:
    """Return a setting of nodes for a worker, with another help if `text` is given."""
    (spec,) = (spec for spec in FIELDS if spec.key == key)
    return replace(spec, help=text or re.sub(r"\bnode\b", "worker", spec.help))


WORKER_FIELDS = (
    Field(
        "addr", "URL,…",
        "HTTP addresses of voters, or of a proxy in front of them. The worker learns the other voters from them. "
        "Example: https://a:8400,https://b:8400.",
        Kind.LIST, (),
    ),
    Field(
        "token_file", "FILE",
        "File with a worker token, which names the group. Only the first start needs it. "
        "Default: the token in PEERCRON_TOKEN.",
        Kind.PATH, None,
    ),
    Field(
        "cacert", "FILE",
        "Certificate authority (PEM) for https addresses. Default: the one with the token's pin, or those of the "
        "system.",
        Kind.PATH, None,
    ),
    _as_for_nodes("insecure", "Allow http:// for addresses that are not loopback."),
    _as_for_nodes("name", "Name of this worker. Default: the name of this host, with a random suffix if --ephemeral."),
    _as_for_nodes(
        "data_dir",
        "Directory for the key and the outputs of this worker. Default: ./peercron-data/<name>. "
        "With --ephemeral, the worker creates a temporary directory in it, by default in $TMPDIR.",
    ),
    Field(
        "ephemeral", "",
        "Keep no data, and leave the cluster at the stop. Set it on workers that will not come back. "
        "Each start needs the token.",
        Kind.SWITCH, default=False,
    ),
    _as_for_nodes(
        "stop_wait",
        "How long a worker that is told to stop waits for its runs, before it ends them. It gets no new runs "
        "meanwhile. A second SIGTERM or Ctrl-C ends the wait. Default: 1m.",
    ),
    *map(_as_for_nodes, ("dc", "tags")),
    _as_for_nodes("import", "Python module whose Job classes this worker runs; repeatable. It defines no jobs."),
    *map(_as_for_nodes, ("import_env", "runs_max", "lost_after_max")),
    _as_for_nodes("output_max", "Maximum total size of the outputs of this worker's runs. Default: 256MiB."),
    _as_for_nodes("keep_output", "How long this worker keeps the outputs of its runs. Default: no limit."),
    _as_for_nodes(
        "smtp",
        "Mail server for job output: HOST:PORT, or with a login smtp://USER@HOST:587 or smtps://USER@HOST:465. "
        "Default: the sendmail program of this host.",
    ),
    *map(_as_for_nodes, ("smtp_password_file", "mail_from")),
    _as_for_nodes(
        "proxy",
        "Forward proxy for HTTP jobs, such as http://proxy:3128. With env, HTTPS_PROXY and HTTP_PROXY name it. "
        "Connections to voters are direct. Default: no proxy.",
    ),
    _as_for_nodes(
        "guardian_socket",
        "Socket at which systemd starts a guardian in a unit of its own, so that jobs outlive a restart of the "
        "worker's unit.",
    ),
    *map(_as_for_nodes, ("log_format", "log_level", "log_job_output")),
)  # fmt: skip
#: A longer number is truncated to this many digits, because `int` refuses very long strings. The truncated number is
#: still too large for every setting, so it is rejected later.
NUMBER_DIGITS_MAX = 18
CONFIG_VARIABLE = "PEERCRON_CONFIG"
#: Matches the variables whose names come from a service of Kubernetes or Docker, or from the params of a run.
_OF_OTHERS = "_PORT(_|$)|_SERVICE_|^PEERCRON_(ENV|PARAM|FROM)_"
_SWITCH_WORDS = {
    "1": True,
    "true": True,
    "yes": True,
    "on": True,
    "0": False,
    "false": False,
    "no": False,
    "off": False,
}


@dataclass(frozen=True, slots=True)
class Value:
    """The value of a setting.

    `origin` says where the value comes from, such as "default" or "flag --name". `label` is used in error messages: it
    names the flag, variable or key that the user has set.
    """

    value: Any
    origin: str
    label: str


def gather(
    flags: Mapping[str, object], environ: Mapping[str, str], fields: tuple[Field, ...] = FIELDS
) -> tuple[dict[str, Value], list[Problem]]:
    """Return the value of every setting, and the problems found. An invalid value is replaced by the default.

    A flag overrides the environment, and the environment overrides the file.
    """
    problems: list[Problem] = []
    path, in_file = _config_file(flags, environ, [spec.key for spec in fields], problems)
    values = {}
    for spec in fields:
        values[spec.key] = Value(spec.default, "default", spec.flag)
        for raw, origin, label in _candidates(spec, flags, environ, in_file, path):
            try:
                values[spec.key] = Value(read(spec, raw), origin, label)
            except ValueError as error:
                problems.append(Problem(label, str(error)))
            break
    return values, problems


def written_settings(
    flags: Mapping[str, object], environ: Mapping[str, str], fields: tuple[Field, ...] = FIELDS
) -> dict[str, Value]:
    """Return the valid settings that do not come from a default."""
    return {key: value for key, value in gather(flags, environ, fields)[0].items() if value.origin != "default"}


def _candidates(
    spec: Field, flags: Mapping[str, object], environ: Mapping[str, str], in_file: Mapping[str, object], path: str
) -> Iterator[tuple[object, str, str]]:
    # An empty environment variable counts as not set, as is usual in Compose files and systemd units. An empty flag is
    # a mistake, so it is yielded and later causes an error.
    if (flag := flags.get(spec.key)) is not None and flag != ():
        yield flag, f"flag {spec.flag}", spec.flag
    if text := environ.get(spec.variable):
        yield text, f"environment {spec.variable}", spec.variable
    if spec.key in in_file:
        yield in_file[spec.key], f"file {path}", f"{path}: {spec.key}"


def _config_file(
    flags: Mapping[str, object], environ: Mapping[str, str], known: list[str], problems: list[Problem]
) -> tuple[str, dict[str, object]]:
    given = flags.get("config") or environ.get(CONFIG_VARIABLE)
    if not given:
        return "", {}
    import tomllib  # imported here because most nodes start without a file

    path, text = str(given), ""
    try:
        text = with_newlines(decode_text(Path(path).read_bytes()))
        table = tomllib.loads(text)
    except OSError as error:
        problems.append(Problem("--config", f"cannot read {path}: {error.strerror}"))
        return path, {}
    except TextError as error:
        problems.append(Problem(path, str(error)))
        return path, {}
    except ValueError as error:
        problems.append(Problem(path, f"not valid TOML: {error}{cure(text, str(error))}"))
        return path, {}
    problems += [Problem(f"{path}: {key}", f"unknown key{nearest(key, known)}") for key in table if key not in known]
    return path, table


def read(spec: Field, raw: object) -> Any:
    """Parse a value from the command line, the environment or the file. Raises ValueError if it is invalid."""
    match spec.kind:
        case Kind.LIST:
            return tuple(part for text in _texts(spec, raw) for part in _split(text))
        case Kind.TABLE:
            return _table(spec, raw)
        case Kind.SWITCH:
            return _switch(raw)
        case Kind.PATH:
            return _path(_text(spec, raw))
        case Kind.NUMBER:
            return _number(raw)
        case Kind.TEXT:
            text = _text(spec, raw)
            if spec.choices and text not in spec.choices:
                raise ValueError(f"{text!r}: must be one of {', '.join(spec.choices)}{nearest(text, spec.choices)}")
            return text


def _text(spec: Field, raw: object) -> str:
    if not isinstance(raw, str) or not raw.strip():
        raise ValueError(f"must be {spec.form}" + (", as text" if spec.is_secret else f", not {raw!r}"))
    if not is_printable(raw):
        raise ValueError("must not contain control characters" + f": {raw!r}" * (not spec.is_secret))
    return raw.strip()


def _path(text: str) -> Path:
    try:
        return Path(text).expanduser()
    except RuntimeError:
        raise ValueError(f"{text!r}: the home directory of this user is unknown") from None


def _texts(spec: Field, raw: object) -> list[str]:
    return [_text(spec, each) for each in (raw if isinstance(raw, list | tuple) else [raw])]


def _split(text: str) -> list[str]:
    return [part.strip() for part in text.split(",") if part.strip()]


def _table(spec: Field, raw: object) -> dict[str, str]:
    if isinstance(raw, dict):
        pairs = [(str(key), _text(spec, value)) for key, value in raw.items()]
    else:
        pairs = [_pair(part) for text in _texts(spec, raw) for part in _split(text)]
    return dict(pairs)


def _pair(text: str) -> tuple[str, str]:
    key, equals, value = (part.strip() for part in text.partition("="))
    if not equals or not key:
        raise ValueError(f"must be K=V, not {text!r}")
    return key, value


def _number(raw: object) -> int:
    text = str(raw).strip()
    if isinstance(raw, int | str) and not isinstance(raw, bool) and text.isascii() and text.isdigit():
        return int(text.lstrip("0")[:NUMBER_DIGITS_MAX] or 0)
    raise ValueError(f"must be a whole number, not {raw!r}")


def _switch(raw: object) -> bool:
    if isinstance(raw, bool):
        return raw
    if isinstance(raw, str) and raw.strip().lower() in _SWITCH_WORDS:
        return _SWITCH_WORDS[raw.strip().lower()]
    raise ValueError(f"must be true or false, not {raw!r}")


def misspelt_variables(environ: Mapping[str, str]) -> list[Problem]:
    """Return a problem for each PEERCRON_* variable that is nearly the name of a setting.

    Other unknown variables are allowed, because clients and jobs use PEERCRON_* variables too.
    """
    known = [CONFIG_VARIABLE, *(spec.variable for spec in (*FIELDS, *WORKER_FIELDS))]
    names = (name for name in environ if name.startswith("PEERCRON_") and environ[name] and name not in known)
    return [
        Problem(name, f"unknown variable; unset it, or rename it to {near[0]}")
        for name in names
        if not re.search(_OF_OTHERS, name) and (near := get_close_matches(name, known, n=1, cutoff=0.9))
    ]


def nearest(word: str, known: list[str] | tuple[str, ...]) -> str:
    """Return "; did you mean …?" to append to an error about an unknown word, or "" if no known word is similar."""
    near = get_close_matches(word.replace("-", "_"), known, n=1, cutoff=0.6)
    return f"; did you mean {near[0]}?" if near else ""
