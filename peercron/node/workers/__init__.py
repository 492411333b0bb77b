"""The side of a member that serves workers. `server.WorkerServer` builds the parts, and is the place to start.

A worker has no part in Raft. Any member but a witness serves it. No heartbeat is a log entry, and of a worker's hello
only a new session is. A hello waits for a read barrier, so that a member with an old state serves no worker.
"""
