"""Builds responses: JSON, errors, streams, and reads that wait for a change."""
