"""Flows: their jobs, their next steps, their parts and what these inherit."""
