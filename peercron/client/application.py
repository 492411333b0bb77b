"""Finds the cluster of an application through its data directory, so that two applications on a host never mix.

A port says nothing about its owner: while the node of one application is down, that of another may take the port. So a
client asks the directory before it sends a request, and uses the recorded URLs only while their node runs.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol
from urllib.parse import urlsplit

from peercron.client import node_directory
from peercron.client.default_addresses import default_addresses
from peercron.client.imported_jobs import has_jobs
from peercron.client.launcher.request_frames import PROTOCOL
from peercron.client.node_directory import DEFAULT_FOLDER, DEVELOPMENT, RECORD, START_LOCK, NodeRecord
from peercron.client.node_in_folder import node_in_folder
from peercron.client.release_folders import folder_of_variable, lasting_path
from peercron.clock import SystemClock
from peercron.errors import ConfigError, Problem
from peercron.formats.api.credentials import root_credential
from peercron.system.host.private_files import cannot_read
from peercron.system.host.systems import is_linux
from peercron.system.net.address import is_loopback
from peercron.system.text.decoding import TextError, decode_text

#: How long a request waits for a node that is starting, before its own timeout begins. POLL_S is the pause meanwhile.
START_S, POLL_S = 30.0, 0.05
#: How long a client relies on the last look at the directory. No other node can start and take the port that fast.
KEPT_S: Final = 0.2
_NO_CLUSTER: Final = (
    f"this program has jobs, but names no cluster and finds no {DEFAULT_FOLDER}: start it in the application's "
    "directory, first create a peercron.Node with the application's arguments, or name a node in PEERCRON_ADDR"
)


class Location(NamedTuple):
    """Where a client finds its cluster at this moment."""

    #: Empty: no node may be asked, and `problem` says why.
    addresses: tuple[str, ...]
    #: A root credential, or "" if this user cannot read the secret.
    credential: str = ""
    ca_file: str = ""
    #: True: a node is starting, so the client should wait and look again.
    is_starting: bool = False
    problem: str = ""
    #: The pin of the cluster's authority, for a client whose token has none.
    pin: str = ""
    #: The data directory, if the node at the first address serves requests on its socket there.
    socket_folder: Path | None = None


class _Directory(Protocol):
    def read_record(self, folder: Path) -> tuple[NodeRecord | None, bool]: ...
    def is_starting(self, folder: Path) -> bool: ...


def _directory() -> _Directory:
    """Return the module that reads an application's data directory on this system."""
    if is_linux():
        return node_directory
    from peercron.client import development_directory

    return development_directory


class Application:
    """An application with a data directory.

    Args:
        folder: the data directory.
        peers: the argument `peers` of its `Node`. Empty: none was given.
        urls: the HTTP addresses of these peers, or else the default ones. None: look for those when they are needed.
        is_switched_off: the program says that it has no node, so a node that runs on its own may serve it.
    """

    def __init__(
        self, folder: Path, peers: Sequence[str] = (), urls: Sequence[str] | None = (), *, is_switched_off: bool = False
    ) -> None:
        self.folder, self._peers, self._urls = folder, tuple(peers), None if urls is None else tuple(urls)
        self._is_switched_off = is_switched_off
        #: True: this process is attached to the node, or about to attach.
        self.is_attached = False
        #: True: the last node that this process started has failed, so requests do not wait for the next one.
        self.has_failed = False
        #: Starts the node without attaching to it. It is set in the master process of a server.
        self.start_node: Callable[[], object] | None = None
        #: The arguments with which a further `Node` shares the node of this one.
        self.arguments: dict[str, Any] = {}

    @property
    def may_start_for_calls(self) -> bool:
        """Whether only `enqueue` would start a node for this process."""
        return not (self.is_attached or self._is_switched_off or self.start_node)

    def locate(self) -> Location:
        directory = _directory()
        record, serves = directory.read_record(self.folder)
        is_own = self.is_attached or not self._peers or (record is not None and record.peers == self._peers)
        if record is not None and serves and is_own:
            return _location(record)._replace(socket_folder=self.folder if record.socket_protocol >= PROTOCOL else None)
        if self.start_node is not None:
            self.start_node()
        is_starting = directory.is_starting(self.folder) and (is_own or record is None)
        is_starting = (is_starting or self.is_attached) and not self.has_failed
        if record is not None and is_own and any(not _is_on_loopback(url) for url in record.urls[1:]):
            return _location(record)  # other hosts can answer meanwhile
        may_ask_others = self._peers or self._is_switched_off or not (record or self.is_attached)
        urls = self._other_urls() if may_ask_others else ()
        advice = "start the application, or name another cluster in PEERCRON_ADDR"
        if is_starting or self.is_attached:
            advice = "it has not started yet; the application's log says why"
        problem = f"the node of the application in {self.folder} does not run: {advice}"
        return Location(urls, is_starting=is_starting, problem=problem)

    def _other_urls(self) -> tuple[str, ...]:
        """Return the addresses to ask while the data directory leads to no node."""
        if not self._peers:
            if (given := given_location()) is not None:
                return given.addresses
            if has_jobs():
                return ()
        urls = default_addresses() if self._urls is None else self._urls
        return tuple(url for url in urls if not _is_reserved(url))


class ApplicationUrls(list[str]):
    """The value of `Node.urls`. A client that gets it follows the application's node to whichever port it takes."""

    def __init__(self, application: Application, urls: Sequence[str]) -> None:
        super().__init__(urls)
        self.application = application

    def __reduce__(self) -> tuple[type[list[str]], tuple[list[str]]]:
        return list, (list(self),)


#: The application of the newest `Node` in this program.
_current: Application | None = None


def set_application(application: Application) -> None:
    global _current  # noqa: PLW0603 - `enqueue` and `Client` get no handle of the node
    _current = application


def choice() -> object:
    """Return a value that changes if `locate` may choose another application. This reads no file."""
    if _current is not None:
        return _current, _current.is_attached
    with suppress(OSError):
        return os.getcwd()
    return None


def arguments_of_own_node() -> dict[str, Any]:
    """Return `Application.arguments` of this program's newest `Node`, or {} if it has none."""
    return dict(_current.arguments) if _current is not None else {}


def find_application() -> Application | None:
    """Return the application of this program's `Node`.

    Without one, as in a management command, look in PEERCRON_DATA_DIR. If no node has run there, look for the default
    data directory in the working directory and beside the program's main file.
    """
    if _current is not None:
        return _current
    main = getattr(sys.modules.get("__main__"), "__file__", None)
    parents = (".", *([os.path.dirname(main)] if main else []))
    folders = [lasting_path(Path(parent, DEFAULT_FOLDER), of_program=True) for parent in parents]
    if named := folder_of_variable():
        if os.path.exists(f"{named}/{RECORD}") and not os.path.exists(f"{named}/{START_LOCK}"):
            return None  # a daemon has written the record
        folders.insert(0, named)
    for folder in map(Path, folders):
        if any(os.path.exists(folder / name) for name in ((RECORD, START_LOCK) if is_linux() else (DEVELOPMENT,))):
            is_switched_off = os.environ.get("PEERCRON_EMBEDDED") == "0"
            return Application(folder.absolute(), urls=None, is_switched_off=is_switched_off)
    return None


def locate() -> Location:
    """Return where a program finds its cluster if it was given no address, not even in the environment.

    Raises ConfigError if only a guess is left, and the program has jobs. Raises Unreachable like `node_in_folder`.
    """
    if (application := find_application()) is not None:
        return application.locate()
    if is_linux() and (node := node_in_folder()) is not None:
        return _location(node.record) if node.is_own else Location(node.record.urls, pin=node.record.pin)
    if has_jobs():
        raise ConfigError([Problem("data_dir", _NO_CLUSTER)])
    return Location(default_addresses())


def given_location() -> Location | None:
    """Return the cluster that the environment names, if it does. Raises ConfigError if the token does not fit."""
    if not (addresses := addresses_of_environment()):
        return None
    from peercron.client import pins  # imported here, because the node of an application starts without http.client

    pin = pins.pin_in(token_of_environment())
    return Location(pins.given_urls(addresses.split(","), pin, os.environ.get("PEERCRON_CACERT")))


def addresses_of_environment() -> str:
    """Return PEERCRON_ADDR, or else PEERCRON_URL, which is set in every run, or else ""."""
    return os.environ.get("PEERCRON_ADDR") or os.environ.get("PEERCRON_URL") or ""


def token_of_environment() -> str:
    """Return the token from the environment, or "". Raises ConfigError if it cannot read the token file."""
    token, path = os.environ.get("PEERCRON_TOKEN", ""), os.environ.get("PEERCRON_TOKEN_FILE", "")
    if token or not path:
        return token
    try:
        with open(path, "rb") as file:
            return decode_text(file.read()).strip()
    except (OSError, TextError) as error:
        raise ConfigError([Problem("PEERCRON_TOKEN_FILE", cannot_read(path, error))]) from None


def credential_in(folder: Path) -> str:
    """Return a root credential for the node of this data directory, or "" if this user cannot read its secret."""
    record = node_directory.read_record(folder)[0]
    return credential_of(record) if record is not None else ""


def _location(record: NodeRecord) -> Location:
    return Location(record.urls, credential_of(record), record.ca_file, pin=record.pin)


def credential_of(record: NodeRecord) -> str:
    """Return a root credential for the node of this record, or "" if this user cannot read its secret."""
    if record.secret_file:
        try:
            secret = Path(record.secret_file).read_bytes().strip()
        except OSError:
            return ""
    else:
        secret = os.fsencode(os.environ.get("PEERCRON_SECRET", "").strip())
    return root_credential(secret, record.cluster, SystemClock().wall_ms()) if secret else ""


def _is_on_loopback(url: str) -> bool:
    return is_loopback(urlsplit(url).hostname or "")


def _is_reserved(url: str) -> bool:
    return _is_on_loopback(url) and node_directory.is_reserved(urlsplit(url).port or 0, urlsplit(url).hostname or "")
