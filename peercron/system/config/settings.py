"""The settings of one node, read from flags, environment, file and defaults in this order of precedence.

`load` reports all problems at once, and names the flag, variable or key that caused each one.
"""

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Callable, Mapping
from dataclasses import field
from functools import cache
from pathlib import Path
from typing import Any, Protocol

from peercron.core.limits import LOST_AFTER_MS_MAX, MEMBERS_MAX, NODE_RUNS_MAX, NODE_RUNS_MAX_MAX, NODE_RUNS_MAX_MIN
from peercron.errors import ConfigError, Problem
from peercron.first_use import dataclass, lazy_pattern
from peercron.system.config.address_finder import AddressFinder, NoAddress
from peercron.system.config.fields import FIELDS, Value, gather, misspelt_variables
from peercron.system.config.kept_tls import kept_tls
from peercron.system.config.mail_server import parse_mail_server, read_password
from peercron.system.config.proxies import ProxySignIn, read_sign_in
from peercron.system.config.timeouts import PROFILES, Timers
from peercron.system.host.file_status import is_file
from peercron.system.host.private_files import cannot_read, readable_by_all
from peercron.system.net.address import (
    LOOPBACK,
    NAME_PATTERN,
    PEER_PORT,
    address_towards,
    beside,
    is_ip_address,
    is_local,
    is_loopback,
    is_unspecified,
    join_address,
    own_address,
    peer_names,
    split_address,
    with_port,
)
from peercron.system.net.forward_proxy import ForwardProxy, read_proxy
from peercron.system.service_steps import advised, change_setting
from peercron.system.text.decoding import TextError, without_byte_order_mark
from peercron.units import format_duration, format_size, parse_duration_ms, parse_size

HTTP_PORT_OFFSET = 1_000
#: Smallest value of --remove-dead-after. With a smaller value, a member could be removed while it merely restarts.
REMOVE_DEAD_AFTER_MS_MIN = 10_000
#: Defaults and smallest values of --keep-history and --history-max.
KEEP_HISTORY_MS = 90 * 86_400_000
KEEP_HISTORY_MS_MIN = 3_600_000
HISTORY_BYTES_MAX = 1 << 30
HISTORY_BYTES_MAX_MIN = 16 << 20
#: Default of --keep-audit. Its smallest value is that of --keep-history.
KEEP_AUDIT_MS = 365 * 86_400_000
#: Default and smallest value of --output-max.
OUTPUT_BYTES_MAX = 256 << 20
OUTPUT_BYTES_MAX_MIN = 16 << 20
#: Smallest value of --keep-output.
KEEP_OUTPUT_MS_MIN = 3_600_000
#: A shorter secret causes a warning, because an attacker who has recorded one handshake can guess it offline.
SECRET_BYTES_ADVISED = 16
#: With --tls auto, anyone who can reach a node can test guesses of the secret on a machine of their own.
TLS_SECRET_BYTES_MIN = 32
_TLS_NAME = lazy_pattern(r"(\*\.)?[\w-]{1,63}(\.[\w-]{1,63})*\.?|[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:.]*", re.ASCII)

#: Each alert repeats this URL, and chat services limit the length of a message.
DASHBOARD_URL_LENGTH_MAX = 200
_DASHBOARD_URL = lazy_pattern(rf"(?=.{{,{DASHBOARD_URL_LENGTH_MAX}}}$)https?://[\w.:\[\]-]+(/[\w.~%/+-]*)?")


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The settings of one node. Addresses have the form "host:port", with an IPv6 host in brackets."""

    #: Addresses of the founders: the nodes that start a new cluster. If `expect` is set, the hosts are DNS names that
    #: resolve to the founders. A node that has already joined a cluster reads the members from its data instead.
    peers: tuple[str, ...]
    #: The address at which the other nodes reach this one.
    self_address: str
    name: str
    #: The address at which the HTTP server listens.
    http: str
    data_dir: Path
    #: Addresses of members of a running cluster. A new node sends its request to join to these members.
    join: tuple[str, ...] = ()
    #: "voter", "witness" or "learner". If this is empty, an existing member keeps its role, and a new node gets the
    #: role in its invitation, or else becomes a voter.
    role: str = ""
    #: Number of founders, if they find each other through the DNS names in `peers`. 0: `peers` lists every founder.
    expect: int = 0
    #: False: a node without data only joins.
    bootstrap: bool = True
    #: With `expect`: how long the majority must be absent from DNS until a survivor recovers the cluster. None: never.
    recover_after_ms: int | None = None
    #: Join as a new member if the cluster has removed this node, or if the data of this node is lost.
    rejoin: bool = False
    #: Leave the cluster when a signal stops the node.
    leave_on_terminate: bool = False
    #: True: the user gave `name`. False: `name` is the default for this address.
    name_given: bool = False
    #: While this node leads, it removes members that have been unreachable for this long. None: never.
    remove_dead_after_ms: int | None = None
    #: Maximum number of runs that the cluster places on this node at the same time.
    runs_max: int = NODE_RUNS_MAX
    #: The largest `lost_after` that the node asks for.
    lost_after_max_ms: int = LOST_AFTER_MS_MAX
    #: How long a stopping node waits for its attempts to end by themselves.
    stop_wait_ms: int = 60_000
    #: How long the node remembers ended runs.
    keep_history_ms: int = KEEP_HISTORY_MS
    #: How long the node keeps the entries of the audit log.
    keep_audit_ms: int = KEEP_AUDIT_MS
    #: Largest size of the history of ended runs.
    history_bytes_max: int = HISTORY_BYTES_MAX
    #: How long the node keeps outputs of runs. 0: no limit.
    keep_output_ms: int = 0
    #: Largest total size of the outputs of this node's runs. Its copies of other nodes' outputs have a separate limit
    #: of the same size.
    output_bytes_max: int = OUTPUT_BYTES_MAX
    #: Directory for compressed copies of the outputs of this node's runs. None: no such copies.
    archive: Path | None = None
    #: Directory for the node's backups. None: a folder in the data directory.
    backup_dir: Path | None = None
    #: Mail server for alerts and job output. It may contain a password. Empty: the sendmail program of this host.
    smtp: str = field(default="", repr=False)
    smtp_password_file: Path | None = None
    #: Sender of mail. Empty: peercron@<hostname>.
    mail_from: str = ""
    #: URL that the leader requests each minute. The URL may contain a secret. Empty: none.
    beat: str = field(default="", repr=False)
    #: URL of the dashboard for the links in alerts, without a slash at its end. Empty: alerts have no links.
    dashboard_url: str = ""
    #: The forward proxies for calls to other services.
    proxy: ForwardProxy = field(default_factory=ForwardProxy)
    sign_in: ProxySignIn = field(default_factory=ProxySignIn)
    dc: str = ""
    tags: tuple[tuple[str, str], ...] = ()
    imports: tuple[str, ...] = ()
    #: Patterns for the names of the environment variables that the node passes to the modules in `imports`.
    import_env: tuple[str, ...] = ()
    #: Where systemd starts a guardian for this node. None: the node starts its guardian itself.
    guardian_socket: Path | None = None
    #: True: another program has started this node, and no attempt may stay behind when the node is gone.
    has_parent: bool = False
    seed: Path | None = None
    #: The cluster secret, or None if none was given. None requires `insecure`, unless every address is loopback.
    secret: bytes | None = field(default=None, repr=False)
    #: The file from which `secret` was read. None: there is no secret, or it comes from the environment.
    secret_file: Path | None = None
    #: While the secret is being changed: the other one. The node accepts it, and signs nothing with it.
    second_secret: bytes | None = field(default=None, repr=False)
    #: File to which each founder writes the first access token of a new cluster. None: the cluster begins without one.
    first_token: Path | None = None
    insecure: bool = False
    #: "auto": the node issues its own certificate, for its own hosts and `tls_names`.
    tls: str = "off"
    #: True: `tls` is only the default of a new node, which turns it off if it finds that its cluster has no TLS.
    may_drop_tls: bool = False
    tls_names: tuple[str, ...] = ()
    tls_cert: Path | None = None
    tls_key: Path | None = None
    tls_ca: Path | None = None
    durability: str = "fsync"
    profile: str = "lan"
    log_format: str = "text"
    log_level: str = "info"
    log_job_output: bool = False
    #: Nodes with another cluster name are rejected even if they have the same secret.
    cluster: str = "peercron"
    #: Weak points in the protection of the node. It logs them when it starts, and `doctor` shows them.
    warnings: tuple[str, ...] = ()
    #: True: `self_address` is whichever address the host has towards the members, so it may change.
    finds_address: bool = False
    #: Why `self_address` is still empty, and all that depends on it is provisional. None after `load`.
    missing_address: Problem | None = None
    #: True: the node is the only member, and starts although its host does not have `self_address`.
    lacks_address: bool = False
    #: Key of node.toml -> where its value comes from, for `peercron config`.
    origins: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)

    @property
    def timers(self) -> Timers:
        """The timeouts of the profile."""
        return PROFILES[self.profile]

    @property
    def secrets(self) -> tuple[bytes, ...]:
        """The secrets that this node accepts, its own first."""
        return tuple(filter(None, (self.secret, self.second_secret)))

    @property
    def uses_tls(self) -> bool:
        """Whether both ports use TLS, with either kind of certificate."""
        return self.tls == "auto" or self.tls_cert is not None

    @property
    def is_lone(self) -> bool:
        """Whether the settings name no other member. An application's node then loads HTTP late; see `daemon.services`.

        A node with TLS expects clients from other hosts, and could not ask them to wait.
        """
        return len(self.peers) <= 1 and not self.join and not self.expect and not self.uses_tls

    @property
    def trusts_network(self) -> bool:
        """Whether other hosts need no credential. With --insecure and no secret, their nodes have none to show."""
        return self.insecure and self.secret is None

    @property
    def http_advertised(self) -> str:
        """The "host:port" at which clients and other nodes reach this node's HTTP server.

        If the server listens on all addresses, the host is taken from `self_address`.
        """
        host, port = split_address(self.http)
        return join_address(split_address(self.self_address)[0], port) if is_unspecified(host) else self.http

    @property
    def http_url(self) -> str:
        """The base URL of this node."""
        return f"{'https' if self.uses_tls else 'http'}://{self.http_advertised}"

    @property
    def url_without_address(self) -> str:
        """The base URL at which the only member serves its own host while that does not have `self_address`."""
        host, port = split_address(self.http_advertised)
        address = join_address(LOOPBACK if host == split_address(self.self_address)[0] else host, port)
        return f"{'https' if self.uses_tls else 'http'}://{address}"


def load(
    flags: Mapping[str, object],
    environ: Mapping[str, str],
    *,
    local: Callable[[str], bool] = is_local,
    towards: Callable[[str], str] = address_towards,
    own: Callable[[str], str] = own_address,
) -> Settings:
    """Read the settings of a node.

    Args:
        flags: key of a setting -> its value. None: not given.
        environ: the environment.
        local: returns whether a host is this machine.
        towards: takes a peer's address, and returns this machine's address on the route to it, or "" if unknown.
        own: takes a DNS name that resolves to the nodes, and returns this machine's address, or "" if that is unknown.

    Raises:
        ConfigError: a setting is invalid or missing. The error lists all problems.

    >>> load({"peers": "127.0.0.1:7400"}, {}).http
    '127.0.0.1:8400'
    """
    settings = settings_source(flags, environ, AddressFinder(local, towards, own))()
    if settings.missing_address is not None:
        raise ConfigError([settings.missing_address])
    return settings


class ReadSettings(Protocol):
    def __call__(self, assumed: str = "") -> Settings:
        """Read the settings with the addresses that the host has now. `assumed` stands in for a missing address."""


def settings_source(
    flags: Mapping[str, object], environ: Mapping[str, str], finder: AddressFinder | None = None
) -> ReadSettings:
    """Return a function like `load` that may be called again and again. A missing address is no error for it."""
    values, problems = gather(flags, environ)
    read_once = cache(Path.read_bytes)  # a secret may come from a pipe

    def read(assumed: str = "") -> Settings:
        return _SettingsReader(values, [*problems], finder or AddressFinder(), read_once).settings(environ, assumed)

    return read


def _is_on_loopback(address: str) -> bool:
    return is_loopback(split_address(address)[0])


class ValueReader:
    """Checks the raw values that nodes and workers share, and collects problems."""

    def __init__(self, values: Mapping[str, Value], problems: list[Problem]) -> None:
        self.values = values
        self.problems = problems

    def get(self, key: str) -> Any:
        return self.values[key].value

    def wrong(self, key: str, message: str) -> None:
        self.problems.append(Problem(self.values[key].label, message))

    def problems_with(self, key: str) -> bool:
        return any(problem.path == self.values[key].label for problem in self.problems)

    def imports(self) -> tuple[str, ...]:
        modules: tuple[str, ...] = self.get("import")
        for module in modules:
            if not all(part.isidentifier() for part in module.split(".")):
                self.wrong("import", f"{module!r} is not the name of a Python module; example: acme.jobs")
        return modules

    def duration_ms(self, name: str, lowest_ms: int) -> int:
        """Read a setting whose value is a duration. Returns 0 if the value is empty or not a duration."""
        text = self.get(name)
        try:
            found_ms = parse_duration_ms(text) if text else 0
        except ValueError as error:
            self.wrong(name, str(error))
            return 0
        if text and found_ms < lowest_ms:
            self.wrong(name, f"must be at least {format_duration(lowest_ms)}")
        return found_ms

    def size(self, name: str, lowest: int) -> int:
        """Read a setting whose value is a size. Returns the number of bytes, or 0 if the value is not a size."""
        try:
            size = parse_size(self.get(name))
        except ValueError as error:
            self.wrong(name, str(error))
            return 0
        if size < lowest:
            self.wrong(name, f"must be at least {format_size(lowest)}")
        return size

    def proxy(self, environ: Mapping[str, str]) -> ForwardProxy:
        try:
            proxy = read_proxy(self.get("proxy"), environ)
        except ValueError as error:
            self.wrong("proxy", str(error))
            return ForwardProxy()
        if self.get("proxy") and not proxy.urls:
            self.wrong("proxy", "env needs HTTPS_PROXY or HTTP_PROXY; set one of them, or remove this setting")
        return proxy

    def smtp(self) -> str:
        text: str = self.get("smtp")
        path: Path | None = self.get("smtp_password_file")
        try:
            server = parse_mail_server(text) if text else None
            if path is not None and (server is None or not server.user or server.password):
                self.wrong("smtp_password_file", "requires --smtp like smtp://USER@HOST:587, without a password")
            elif path is not None:
                read_password(path)
            elif server is not None and server.user and not server.password:
                reason = "has a user, but no password; give --smtp-password-file, or write USER:PASSWORD"
                self.wrong("smtp", advised(reason, change_setting("--smtp-password-file")))
        except ValueError as error:
            self.wrong("smtp", str(error))
        except OSError as error:
            self.wrong("smtp_password_file", str(error))
        return text

    def runs_max(self) -> int:
        number: int = self.get("runs_max")
        if not NODE_RUNS_MAX_MIN <= number <= NODE_RUNS_MAX_MAX:
            reason = f"must be from {NODE_RUNS_MAX_MIN} to {NODE_RUNS_MAX_MAX}, not {number}"
            if number == 0:
                advice = "to give this node no runs: --role witness, or `peercron member drain`"
                reason = advised(f"{reason}; {advice}", change_setting("--role", "witness"))
            self.wrong("runs_max", reason)
        return number

    def existing(self, key: str) -> Path | None:
        path: Path | None = self.get(key)
        try:
            if path is not None and not is_file(path):
                self.wrong(key, f"there is no file {path}")
        except OSError as error:  # for example a folder that this user cannot enter
            self.wrong(key, f"cannot read {path}: {error.strerror}")
        return path

    def checked_name(self, name: str) -> str:
        if name and not NAME_PATTERN.fullmatch(name):
            self.wrong(
                "name",
                f"{name!r}: must have at most 128 ASCII letters, digits, '.', '-' or '_', "
                "and start with a letter or digit",
            )
        return name


class _SettingsReader(ValueReader):
    """Converts the raw values to `Settings`."""

    def __init__(
        self,
        values: Mapping[str, Value],
        problems: list[Problem],
        finder: AddressFinder,
        read_secret: Callable[[Path], bytes],
    ) -> None:
        super().__init__(values, problems)
        self.finder, self.read_secret = finder, read_secret
        self.missing_address: Problem | None = None
        self.warnings: list[str] = []

    def settings(self, environ: Mapping[str, str], assumed: str) -> Settings:
        peers, join = self.peers(), self.join()
        self_address = (self.self_address(peers, join) or assumed) if peers or join else ""
        name = self.name(peers, join, self_address)
        http = self.http(self_address)
        exposed = [each for each in (*peers, *join, self_address, http) if each and not _is_on_loopback(each)]
        secret = self.secret(environ, exposed)
        data_dir = self.get("data_dir") or self.default_data_dir(name, self_address)
        if os.path.exists(data_dir / "node.start") and not os.path.exists(data_dir / "identity.json"):
            self.wrong("data_dir", f"{data_dir} has the data of an application; give this node another folder")
        self.problems += misspelt_variables(environ)
        tls = self.tls(secret, peers, data_dir, is_exposed=bool(exposed))
        seed, imports = self.existing("seed"), self.imports()
        if self.get("first_token") and secret is None and max(len(peers), self.get("expect")) > 1:
            self.wrong("first_token", "requires --secret-file, from which all nodes derive the same token")
        remove_dead_after_ms, runs_max, expect = self.absence_ms("remove_dead_after"), self.runs_max(), self.expect()
        bootstrap, recover_after_ms = self.bootstrap(), self.absence_ms("recover_after")
        lost_after_max_ms, stop_wait_ms = self.duration_ms("lost_after_max", 0), self.duration_ms("stop_wait", 0)
        retention = self.retention()
        smtp, beat, dashboard_url = self.smtp(), self.beat(), self.dashboard_url()
        proxy, sign_in = self.proxy(environ), self.sign_in(secret)
        if self.problems:
            raise ConfigError([*filter(None, [self.missing_address]), *self.problems])
        return Settings(
            finds_address=self.finds_address(),
            missing_address=self.missing_address,
            peers=peers,
            join=join,
            self_address=self_address,
            name=name,
            name_given=bool(self.get("name")),
            http=http,
            remove_dead_after_ms=remove_dead_after_ms,
            runs_max=runs_max,
            lost_after_max_ms=lost_after_max_ms,
            stop_wait_ms=stop_wait_ms,
            **retention,
            archive=self.get("archive"),
            backup_dir=self.get("backup_dir"),
            smtp=smtp,
            smtp_password_file=self.get("smtp_password_file"),
            beat=beat,
            dashboard_url=dashboard_url,
            proxy=proxy,
            sign_in=sign_in,
            mail_from=self.get("mail_from"),
            data_dir=data_dir,
            imports=imports,
            seed=seed,
            secret=secret,
            secret_file=None if self.has_literal_secret(environ) else self.get("secret_file"),
            **tls,
            tags=tuple(sorted(self.get("tags").items())),
            warnings=tuple(self.warnings),
            origins={f.key: self.values[f.key].origin for f in FIELDS},
            expect=expect,
            bootstrap=bootstrap,
            recover_after_ms=recover_after_ms,
            rejoin=self.get("rejoin") or self.get("expect") > 0,
            leave_on_terminate=self.get("leave_on_terminate"),
            **{
                key: self.get(key)
                for key in ("role", "dc", "import_env", "insecure", "durability", "profile", "cluster")
            },
            **{key: self.get(key) for key in ("log_format", "log_level", "log_job_output")},
            **{key: self.get(key) for key in ("first_token", "guardian_socket")},
        )

    def retention(self) -> dict[str, Any]:
        """Return the fields of `Settings` that limit the history, the audit log and the outputs."""
        return {
            "keep_history_ms": self.duration_ms("keep_history", KEEP_HISTORY_MS_MIN),
            "keep_audit_ms": self.duration_ms("keep_audit", KEEP_HISTORY_MS_MIN),
            "keep_output_ms": self.duration_ms("keep_output", KEEP_OUTPUT_MS_MIN),
            "history_bytes_max": self.size("history_max", HISTORY_BYTES_MAX_MIN),
            "output_bytes_max": self.size("output_max", OUTPUT_BYTES_MAX_MIN),
        }

    def peers(self) -> tuple[str, ...]:
        if not self.get("peers") and not self.get("join"):
            self.wrong(
                "peers",
                "required: the host of every node of the cluster, including this one, separated by commas; "
                "or --join with a member of a running cluster",
            )
        return self.addresses("peers")

    def join(self) -> tuple[str, ...]:
        if self.get("join") and self.get("peers"):
            self.wrong("join", "--peers starts a new cluster, --join joins a running one: give only one of them")
        return self.addresses("join")

    def addresses(self, key: str) -> tuple[str, ...]:
        addresses: list[str] = []
        for text in self.get(key):
            address = self.dialable(key, text)
            if address in addresses:
                self.wrong(key, f"{address} is given twice")
            elif address:
                addresses.append(address)
        if len(addresses) > MEMBERS_MAX:
            self.wrong(key, f"must list at most {MEMBERS_MAX} nodes, not {len(addresses)}")
        return tuple(addresses)

    def dialable(self, key: str, text: str) -> str:
        try:
            host, port = split_address(with_port(text, PEER_PORT))
        except ValueError as error:
            self.wrong(key, str(error))
            return ""
        if is_unspecified(host):
            self.wrong(key, f"other nodes cannot connect to {text!r}; give the address at which they reach this host")
        return join_address(host, port)

    def self_address(self, peers: tuple[str, ...], join: tuple[str, ...]) -> str:
        if given := self.get("self"):
            # Whether the address is in --peers is checked later, when the data directory shows whether the node is new.
            # Only a new node must be in --peers: an existing member may have moved to another address.
            address = self.dialable("self", given)
            if self.get("expect") and address and not is_ip_address(split_address(address)[0]):
                # The peers are found as IP addresses. If `self` were a name, this node would count itself twice.
                self.wrong("self", f"must be an IP address with --expect, not {given}")
            return address
        try:
            if not peers:
                return self.finder.towards_members(join, self.get("data_dir"))
            return self.finder.among_replicas(peers) if self.get("expect") else self.finder.among_peers(peers)
        except NoAddress as error:
            if error.can_pass:
                self.missing_address = Problem(self.values["self"].label, str(error))
            else:
                self.wrong("self", str(error))
            return ""

    def name(self, peers: tuple[str, ...], join: tuple[str, ...], self_address: str) -> str:
        defaults = peer_names(tuple(dict.fromkeys((*peers, *join, self_address)))) if self_address else {}
        name = self.checked_name(self.get("name") or defaults.get(self_address, ""))
        others = {n: peer for peer, n in defaults.items() if peer != self_address}
        if self_address in peers and name in others:
            self.wrong("name", f"{name!r} is already the name of the peer {others[name]}")
        return name

    def finds_address(self) -> bool:
        return not self.get("self") and bool(self.get("join") or self.get("expect"))

    def default_data_dir(self, name: str, self_address: str) -> Path:
        folder = Path("peercron-data") / name
        may_have_moved = self.finds_address() and self_address and not self.get("name")
        return self.finder.own_folder(folder, self_address) if may_have_moved else folder

    def http(self, self_address: str) -> str:
        given = with_port(self.get("http"), PEER_PORT + HTTP_PORT_OFFSET)
        try:
            return join_address(*split_address(given)) if given else beside(self_address, HTTP_PORT_OFFSET)
        except ValueError as error:
            self.wrong("http", f"{error}{'' if given else ': give --http HOST:PORT'}")
            return ""

    def secret(self, environ: Mapping[str, str], exposed: list[str]) -> bytes | None:
        """Read the secret. `exposed`: the addresses of the settings that other hosts may reach."""
        secret = self.given_secret(environ)
        if secret is None and exposed and not self.problems_with("secret_file"):
            if self.get("insecure"):
                self.warnings.append(
                    f"--insecure without a secret: anyone who can reach {', '.join(exposed)} has full access"
                )
            else:
                self.wrong(
                    "secret_file",
                    f"required because {exposed[0]} is not a loopback address: write the same secret to a file on each "
                    "host (openssl rand -hex 32) and give --secret-file",
                )
        if secret is not None and len(secret) < SECRET_BYTES_ADVISED:
            self.warnings.append(
                f"the secret is short: use at least {SECRET_BYTES_ADVISED} bytes, which resist guessing"
            )
        return secret

    def has_literal_secret(self, environ: Mapping[str, str]) -> bool:
        """Return whether the secret is that of PEERCRON_SECRET. Only the flag --secret-file overrides it."""
        has_flag = self.get("secret_file") and self.values["secret_file"].origin.startswith("flag")
        return bool(environ.get("PEERCRON_SECRET", "").strip()) and not has_flag

    def given_secret(self, environ: Mapping[str, str]) -> bytes | None:
        literal = environ.get("PEERCRON_SECRET", "").strip()
        path: Path | None = self.get("secret_file")
        if literal and path and self.values["secret_file"].origin.startswith("environment"):
            self.wrong("secret_file", "PEERCRON_SECRET is set too; give only one of them")
        if self.has_literal_secret(environ):
            return os.fsencode(literal)  # the original bytes, even if they are not UTF-8
        return self.secret_in("secret_file")

    def second_secret(self, secret: bytes | None) -> bytes | None:
        second = self.secret_in("second_secret_file")
        if second is not None and secret is None and not self.problems_with("secret_file"):
            self.wrong("second_secret_file", "requires --secret-file")
        if second is not None and second == secret:
            self.wrong("second_secret_file", "has the same secret as --secret-file; give the old one and the new one")
        if second is not None:
            advice = "remove --second-secret-file as the last step of changing the secret"
            self.warnings.append(f"this node accepts two secrets; {advice}")
        return second

    def secret_in(self, key: str) -> bytes | None:
        path: Path | None = self.get(key)
        if path is None:
            return None
        try:
            content, warning = self.read_secret(path), readable_by_all(path)
            # The cluster's secret keeps its mark: members, stored secrets and backups depend on each of its bytes.
            secret = (without_byte_order_mark(content) if key == "proxy_secret_file" else content).strip()
        except (OSError, TextError) as error:
            self.wrong(key, cannot_read(path, error))
            return None
        if not secret:
            self.wrong(key, f"{path} is empty")
            return None
        if warning:
            self.warnings.append(warning)
        return secret

    def tls(self, secret: bytes | None, peers: tuple[str, ...], data_dir: Path, *, is_exposed: bool) -> dict[str, Any]:
        """Return the fields of `Settings` for TLS, and the second secret."""
        files = {key: self.existing(key) for key in ("tls_cert", "tls_key", "tls_ca")}
        for has, lacks in (("cert", "key"), ("key", "cert"), ("ca", "cert")):
            if self.get(f"tls_{has}") and not self.get(f"tls_{lacks}"):
                self.wrong(f"tls_{has}", f"requires --tls-{lacks}")
        second = self.second_secret(secret)
        mode = self.get("tls") or ("off" if self.get("tls_cert") else kept_tls(data_dir))
        is_default = not mode and is_exposed and secret is not None and not self.get("insecure")
        mode = "auto" if is_default else mode or "off"
        if mode != "auto" and self.get("tls_name"):
            self.wrong("tls_name", "requires --tls auto")
        names = self.tls_auto(secret, second, peers) if mode == "auto" else ()
        return files | {"second_secret": second, "tls": mode, "may_drop_tls": is_default, "tls_names": names}

    def tls_auto(self, secret: bytes | None, second_secret: bytes | None, peers: tuple[str, ...]) -> tuple[str, ...]:
        """Check the settings of --tls auto. Returns the further names of the certificate."""
        names: tuple[str, ...] = tuple(self.get("tls_name"))
        if self.get("tls_cert"):
            self.wrong("tls", "auto issues its own certificate; leave out either this or --tls-cert")
        make = "write a random one to a file (openssl rand -hex 32), and give the same to all nodes"
        if secret is None and not self.problems_with("secret_file"):
            reason = f"auto needs --secret-file, from which the authority is derived: {make}"
            self.wrong("tls", advised(reason, change_setting("--secret-file").of("member")))
        make += "" if self.get("tls") else "; for a cluster that runs without TLS, give --tls off"
        for key, each in (("secret_file", secret), ("second_secret_file", second_secret)):
            if each is not None and len(each) < TLS_SECRET_BYTES_MIN:
                why = f"--tls auto needs at least {TLS_SECRET_BYTES_MIN}, because its authority is derived from it"
                self.wrong(key, f"the secret has {len(each)} bytes, and {why}: {make}")
        for name in names:
            if not _TLS_NAME.fullmatch(name):
                self.wrong("tls_name", f"{name!r} must be a name in ASCII or an IP address, without a port or a scheme")
        # With --expect, the entries of --peers are names of all replicas, which clients use too.
        return (*names, *(split_address(peer)[0] for peer in peers if self.get("expect")))

    def bootstrap(self) -> bool:
        if self.get("bootstrap") not in (0, 1):
            self.wrong("bootstrap", f"must be 0 or 1, not {self.get('bootstrap')}")
        return bool(self.get("bootstrap"))

    def absence_ms(self, key: str) -> int | None:
        """Read how long a member must be gone."""
        text = self.get(key)
        try:
            after_ms = parse_duration_ms(text) if text else None
        except ValueError as error:
            self.wrong(key, str(error))
            return None
        if after_ms is not None and after_ms < REMOVE_DEAD_AFTER_MS_MIN:
            self.wrong(key, f"{text} is shorter than a restart; must be at least {REMOVE_DEAD_AFTER_MS_MIN // 1000}s")
        return after_ms

    def beat(self) -> str:
        text: str = self.get("beat")
        if text and not text.startswith(("http://", "https://")):
            self.wrong("beat", "must be a URL that begins with http:// or https://")
        return text

    def dashboard_url(self) -> str:
        text: str = self.get("dashboard_url").removesuffix("#/").rstrip("/")
        if self.get("dashboard_url") and not _DASHBOARD_URL.fullmatch(text):
            form = "like https://cron.example.org, without a password, a query or a fragment"
            self.wrong("dashboard_url", f"must be a URL of at most {DASHBOARD_URL_LENGTH_MAX} characters {form}")
        return text

    def sign_in(self, secret: bytes | None) -> ProxySignIn:
        sign_in = read_sign_in(self.get, self.wrong, self.secret_in("proxy_secret_file") or b"")
        make = "write a new one to the file (openssl rand -hex 32)"
        if not sign_in.secret:
            if sign_in.networks and not self.get("proxy_secret_file"):
                how = "write one to a file (openssl rand -hex 32), and let the proxy send it as the Basic password"
                reason = f"requires --proxy-secret-file, because an address does not prove who sends: {how}"
                self.wrong("trusted_proxies", advised(reason, change_setting("--proxy-secret-file")))
        elif secret is not None and sign_in.secret == secret.removeprefix(codecs.BOM_UTF8).strip():
            self.wrong("proxy_secret_file", f"has the secret of the cluster, which a proxy must not know; {make}")
        elif len(sign_in.secret) < SECRET_BYTES_ADVISED:
            self.wrong("proxy_secret_file", f"the secret must have at least {SECRET_BYTES_ADVISED} bytes; {make}")
        has_others = self.get("join") or max(len(self.get("peers")), self.get("expect")) > 1
        if sign_in.networks and secret is None and has_others:
            self.wrong("trusted_proxies", "requires --secret-file, so that a node can ask other nodes for such a user")
        return sign_in

    def expect(self) -> int:
        number: int = self.get("expect")
        if not 0 <= number <= MEMBERS_MAX:
            self.wrong("expect", f"must be from 1 to {MEMBERS_MAX}, not {number}")
        if not number and self.get("recover_after"):
            self.wrong("recover_after", "requires --expect, because only DNS can say that the voters are gone")
        if number and self.get("join"):
            self.wrong("expect", "--expect starts a new cluster, --join joins a running one: give only one of them")
        return number
