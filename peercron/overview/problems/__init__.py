"""Collects the input of `views.problems` from a node's state and history, and groups the result."""
