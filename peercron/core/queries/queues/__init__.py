"""Queues: the runs of their items, and calls."""
