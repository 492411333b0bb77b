"""Runs: where the state keeps them, and what they are given."""
