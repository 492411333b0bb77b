"""Gives `execution` what the state assigns to this member: attempts, their secrets, and health checks."""
