"""Pools and the capacity of nodes: the runs that wait for room, and their order."""
