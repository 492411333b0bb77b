"""The clients that wait for locks, queue items and changes of the shared state, and their leases."""
