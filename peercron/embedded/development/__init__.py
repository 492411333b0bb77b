"""The scheduler for development on macOS and Windows: a node of one voter, in a thread of the application.

It is the real node with the real routes. Only its dependencies differ: the log is in memory, it has no network of
members, and it starts no processes. The first process of an application schedules and runs all jobs. The others are its
clients, and one of them takes over when it ends.
"""
