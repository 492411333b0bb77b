"""Locks and the shared state, and the leases that keep them alive."""
