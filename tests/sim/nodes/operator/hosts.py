"""Hosts whose settings an operator changes. As under systemd, a process that is refused is not started again."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

from peercron.daemon.recovery.replicas import enter_cluster
from peercron.errors import DataDirError, PeercronError, PeerRejected, Refused
from peercron.formats.wire.frames import Credentials
from peercron.node.data_dir.data_dir import Identity
from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.host import Host, Process, SimDependencies
from tests.sim.nodes.workers.hosts import WEB, Fleet, WorkerHost


class MemberDependencies(SimDependencies):
    def _credentials(self, identity: Identity) -> Credentials:
        """Add the address, which a node needs to join and to move."""
        return replace(super()._credentials(identity), address=identity.address)


class MemberProcess(Process):
    """The process of a member, which first joins its cluster if its host says so."""

    host: MemberHost

    def _settings(self) -> Any:
        return replace(super()._settings(), peers=self.host.peers, join=self.host.join)

    def _dependencies(self) -> SimDependencies:
        return MemberDependencies(self)

    def _begin(self) -> None:
        self.loop.create_task(self._enter())

    async def _enter(self) -> None:
        try:
            self.settings = await enter_cluster(self._dependencies(), None)
        except (DataDirError, PeerRejected) as error:
            self.host.would_not_start(error)
        except Refused as error:
            self.host.expelled(str(error))
            self.host.kill()
        else:
            super()._begin()


class MemberHost(Host):
    process_type = MemberProcess

    def __init__(self, cluster: Cluster, name: str, node_name: str = "") -> None:
        super().__init__(cluster, name, node_name)
        #: The values of --peers and --join.
        self.peers: tuple[str, ...] = cluster.addresses
        self.join: tuple[str, ...] = ()
        #: True: the operator has given the cluster a cause to refuse this node.
        self.may_exit = False

    @property
    def node_id(self) -> str | None:
        return _read_id(self, "identity.json", "member")

    def expelled(self, reason: str) -> None:
        note_exit(self, reason)


class OperatedWorkerHost(WorkerHost):
    def __init__(self, fleet: Fleet, name: str, node_name: str = "") -> None:
        super().__init__(fleet, name, WEB, node_name)
        #: True: the operator has given the cluster a cause to refuse this worker.
        self.may_exit = False

    @property
    def node_id(self) -> str | None:
        return _read_id(self, "worker.json", "id")

    def exited(self, error: PeercronError | None) -> None:
        note_exit(self, repr(error))
        self.kill()


AnyHost = MemberHost | OperatedWorkerHost


def _read_id(host: Host, file: str, key: str) -> str | None:
    return json.loads(host.disk.read(file))[key] if file in host.disk.files else None


def serves(host: Host) -> bool:
    process = host.process
    return process is not None and process.serves and process.loop.stopped_until_s <= host.cluster.time.now_s


def note_exit(host: AnyHost, reason: str) -> None:
    host.retired = True
    host.cluster.note("exits", host.name, reason)
    if not host.may_exit:
        host.cluster.violation("exits without cause", f"{host.name}: {reason}")


def copy_directory(original: Host, to: Host) -> None:
    original.cluster.note("data directory copied", original.name, to.name)
    original.cluster.copies |= {original.name, to.name}
    to.disk.files = {name: bytearray(content) for name, content in original.disk.files.items()}
    to.disk.synced = {name: len(content) for name, content in to.disk.files.items()}
