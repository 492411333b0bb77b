"""Routes of locks, queues and shared state."""
