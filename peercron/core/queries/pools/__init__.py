"""Pools and other limits on attempts that run at the same time."""
