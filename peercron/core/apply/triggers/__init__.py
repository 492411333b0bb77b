"""Triggers without a schedule: events, probes, and conditions on the shared state."""
