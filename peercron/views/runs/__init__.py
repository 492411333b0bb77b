"""Runs, flows and calls: their state, their errors, and what they wait for."""
