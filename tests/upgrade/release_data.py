"""Opens data directories that a release wrote, and runs their members as one cluster without processes and sockets."""

from __future__ import annotations

import json
import random
import tarfile
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from peercron.consensus.file_operations import FolderDisk
from peercron.consensus.journal import Journal
from peercron.consensus.log_storage import LogStorage
from peercron.consensus.messages import Message
from peercron.consensus.replica import Replica
from peercron.consensus.snapshot_store import SnapshotStore
from peercron.core.cluster_state import ClusterState
from peercron.core.queries.runs.lookups import entries_of, recent_runs
from peercron.formats.wire.untyped_msgpack import pack, unpack
from peercron.node.replication.state_machine import StateMachine
from tests.consensus.replica_harness import Timing
from tests.open_resources import AFTER_TEST

FOLDER = Path(__file__).parent / "fixtures"
#: The releases that have a fixture, the oldest first.
RELEASES = tuple(sorted(path.name for path in FOLDER.iterdir()))
STEP_S = 0.02
STEPS_MAX = 2_000


class Fixture:
    """The data directories of three nodes of one release, and a summary of their state."""

    def __init__(self, release: str) -> None:
        self.folder = FOLDER / release
        self.data = self.folder / "nodes.tar.gz"
        self.summary_file = self.folder / "summary.json"

    def summary(self) -> dict[str, Any]:
        """Return the summary of the nodes' state. The code of the release wrote it together with the fixture."""
        found: dict[str, Any] = json.loads(self.summary_file.read_text(encoding="utf-8"))
        return found

    def unpack_into(self, folder: Path) -> None:
        """Write one data directory per node into this folder."""
        with tarfile.open(self.data) as archive:
            # Newer versions of Python warn if there is no filter. Versions before 3.11.4 ignore this attribute.
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(folder)

    @contextmanager
    def unpacked(self) -> Iterator[list[Path]]:
        """Yield temporary copies of the data directories, sorted by name."""
        with tempfile.TemporaryDirectory() as folder:
            self.unpack_into(Path(folder))
            yield sorted(Path(folder).iterdir())


class Member:
    """The member of one data directory. It opens the directory like a node, but has no processes and sockets."""

    def __init__(self, folder: Path, now_s: float) -> None:
        self.id = str(json.loads((folder / "identity.json").read_text())["member"])
        disk = FolderDisk(folder / "log", durable=False)
        AFTER_TEST.callback(disk.close)
        self.machine = StateMachine(self.id)
        self.journal = Journal(disk)
        #: (first, last) index of the journal before anything is added.
        self.journal_range = self.journal.base[0], self.journal.last[0]
        self.replica = Replica(
            self.id,
            LogStorage(self.journal, SnapshotStore(disk)),
            self.machine,
            Timing(),
            random.Random(self.id),
            now_s,
        )
        self.restored_index = self.replica.storage.snapshot_index
        self.inbox: list[tuple[str, Message]] = []


class Reopened:
    """Runs the members of a `Fixture` as one cluster. They exchange their messages in memory."""

    def __init__(self, folders: list[Path]) -> None:
        self._now_s = 1_000.0
        self.members = {member.id: member for member in (Member(folder, self._now_s) for folder in folders)}
        for member in self.members.values():
            for peer in self.members.keys() - {member.id}:
                member.replica.connected(peer, self._now_s)

    @property
    def leader(self) -> Member | None:
        return next((member for member in self.members.values() if member.replica.kernel.noop_applied), None)

    @property
    def states(self) -> list[ClusterState]:
        return [member.machine.state for member in self.members.values()]

    def run_until_applied(self) -> None:
        """Exchange messages until there is a leader and every member has applied the whole log."""
        for _ in range(STEPS_MAX):
            self._step()
            leader = self.leader
            if leader is not None:
                last = leader.journal.last[0]
                if all(member.replica.kernel.applied == last for member in self.members.values()):
                    return
        raise AssertionError(f"after {STEPS_MAX} steps there is no leader, or a member has not caught up")

    def _step(self) -> None:
        self._now_s += STEP_S
        for member in self.members.values():
            inbox, member.inbox = member.inbox, []
            for peer, message in inbox:
                member.replica.receive(peer, message, self._now_s)
            out = member.replica.step(self._now_s, 1_800_000_000_000)
            member.journal.flush()
            for to, message in (*out.early, *out.late):
                if to in self.members:
                    self.members[to].inbox.append((member.id, unpack(pack(message))))


def summary_of(state: ClusterState) -> dict[str, Any]:
    """Return the part of a fixture's summary that describes the state."""
    return {
        "members": {member.info.name: member.session for member in state.members.values()},
        "seats": [f"{seat.name} {seat.role}" for seat in state.seats.values()],
        "removed": len(state.removed),
        "invitations": [f"{invited.name} {invited.role}" for invited in state.invitations.values()],
        "drained": [(state.seats.get(each) or state.workers[each].info).name for each in state.drained],
        "jobs": {job.key: "paused" if job.paused else "" for job in state.jobs.values()},
        "deleted_jobs": sorted(state.deleted_jobs.values()),
        "ledger": dict(
            sorted(Counter(e.outcome.value for uid in state.ledger for e in entries_of(state, uid)).items())
        ),
        "runs": dict(sorted(Counter(run.state.value for run in recent_runs(state)).items())),
        "state": {
            f"{name}/{key}": entry.value.hex() for name, keys in state.keys.items() for key, entry in keys.items()
        },
        "last_token": state.last_token,
        **(_summary_of_level_4(state) if state.level >= 4 else {}),
        **(_summary_of_level_5(state) if state.level >= 5 else {}),
        **(_summary_of_level_6(state) if state.level >= 6 else {}),
        **(_summary_of_level_7(state) if state.level >= 7 else {}),
    }


def _summary_of_level_4(state: ClusterState) -> dict[str, Any]:
    return {
        "tokens": [token.name for token in state.tokens.values()],
        "workers": {worker.info.name: "online" if worker.open else "offline" for worker in state.workers.values()},
        "removed_workers": len(state.removed_workers),
        "revisions": {job.key: job.revision_number for job in state.jobs.values() if job.revision_number > 1},
        "application_jobs": len(state.application_jobs),
        "claimed_runs": [run for runs in state.claimed_runs.values() for run in runs],
        "call_results": list(state.call_results),
    }


def _summary_of_level_5(state: ClusterState) -> dict[str, Any]:
    return {
        "backfills": list(state.backfills),
        "repair_flows": list(state.repair_flows),
        "declared_params": [job.key for job in state.jobs.values() if job.definition.declared_params],
        "items": {key: [item.id for item in items.values()] for key, items in state.items.items()},
        "problems": list(state.problems),
    }


def _summary_of_level_6(state: ClusterState) -> dict[str, Any]:
    return {
        "namespaces": {name: list(team.workers) for name, team in state.namespaces.items()},
        "confined_tokens": [token.name for token in state.tokens.values() if token.confined],
        "secrets": {namespace: list(secrets) for namespace, secrets in state.secrets.items()},
        "pool_rates": list(state.pool_rates),
        "pool_ranks": {pool: list(ranks) for pool, ranks in state.pool_ranks.items()},
        "resource_owners": dict(state.resource_owners),
        "returnable_jobs": [deleted.job.key for deleted in state.returnable_jobs.values()],
        "returned_jobs": [job.key for job in state.jobs.values() if job.returned_ms],
        "signature_defaults": [job.key for job in state.jobs.values() if job.signature_defaults],
        "elements": [list(run.elements) for run in recent_runs(state) if run.elements],
        "moved_queues": {key: queue.moved_to for key, queue in state.queues.items() if queue.moved_to},
        "left_out_slots": [len(row.left_out) for row in state.backfills.values()],
    }


def _summary_of_level_7(state: ClusterState) -> dict[str, Any]:
    return {
        "seen_files": list(state.seen_files),
        "lost_through_ms": state.lost_through_ms,
        "unrepaired_flows": {job: list(flows) for job, flows in state.unrepaired_flows.items()},
        "ended_namespaces": {name: ended.is_purged for name, ended in state.ended_namespaces.items()},
        "parameters": {job.key: list(job.parameters) for job in state.jobs.values() if job.parameters},
        "linked_owners": {job.key: list(job.linked_owners) for job in state.jobs.values() if job.linked_owners},
        "default_per_node": {job.key: job.default_per_node for job in state.jobs.values() if job.default_per_node},
    }
