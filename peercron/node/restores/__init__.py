"""Backups and snapshots: saves them, restores them, and finds the work that a restore must not repeat."""
