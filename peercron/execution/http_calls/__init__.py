"""Attempts that are HTTP calls or TCP exchanges."""
