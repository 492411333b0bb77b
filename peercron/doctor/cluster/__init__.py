"""Findings about the cluster, from the state alone. Each check is a generator of findings."""
