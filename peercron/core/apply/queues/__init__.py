"""Queues: their items and deliveries, the jobs that consume them, and calls."""
