"""Finds out who has sent a request, and refuses what that caller may not do. `peercron.access` has the rules."""
