"""Raft consensus, built on the library pysyncobj.

pysyncobj counts votes and commits entries. peercron provides the journal, the transport and the checks of messages.

- `raft` is the only module that uses pysyncobj.
- `replica` puts the parts of one member together, without IO. Messages, proposals and time go in. Records to write,
  messages to send and entries to apply come out.
- `driver` runs a replica with an asyncio loop, a disk and sockets. `tests/sim` runs replicas with a virtual clock,
  network and disk.

On its own, pysyncobj 0.3.17 loses acknowledged writes and lets members diverge. Each of these faults has a module that
avoids it, so keep those modules between the library and the peers:

- It accepts a commit index without proof that the logs match, and rewrites matching entries: `log_matching`.
- It repairs a follower's log by one entry for each heartbeat, or never: `log_replication`.
- Its answers carry no term, and it counts a vote from anybody, and twice: `elections`.
- It has no PreVote, and a wiped disk votes again under its old name: `election_rules`, `node.data_dir.data_dir`.
- It has no fsync and no checksums, and takes an unreadable term for 0: `journal`.
- It clears the log before the snapshot is safe, and skips an unreadable snapshot: `snapshot_store`, `log_storage`.
- It writes snapshots in a forked child that may outlive its parent: `snapshotter`.
- A long transfer of a snapshot deposes its leader, or arrives damaged: `snapshot_transfer`.
- It changes several members at once, and counts a new member before it has caught up: `membership_changes`.
- Several of its error codes, and silence, can mean that a command was applied: `proposer`.
- Its reads are local, so two leaders may answer them: `read_index`.
- It unpickles frames of any size from anybody: `transport`, `formats.wire.frames`.

peercron never uses the library's thread, `@replicated`, lock manager or forwarding of commands.
"""
