"""A worker: a host that runs jobs, and holds neither a vote nor the log.

`formats.wire.worker_messages` has its protocol.
"""
