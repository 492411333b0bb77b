"""Raft consensus, built on the library pysyncobj.

pysyncobj counts votes and commits entries. peercron provides the journal, the transport and the checks of messages.

- `raft` is the only module that uses pysyncobj.
- `replica` puts the parts of one member together, without IO. Messages, proposals and time go in. Records to write,
  messages to send and entries to apply come out.
- `driver` runs a replica with an asyncio loop, a disk and sockets. `tests/sim` runs replicas with a virtual clock,
  network and disk.
"""
