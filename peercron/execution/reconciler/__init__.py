"""Starts, extends and reports the attempts that are assigned to a member or to a worker."""
