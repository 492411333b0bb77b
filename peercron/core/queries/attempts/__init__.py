"""Attempts: their retries, and those whose node or result is in doubt."""
