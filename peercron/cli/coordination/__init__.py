"""Commands for locks, queues and shared state."""
