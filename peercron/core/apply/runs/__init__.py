"""Runs and their attempts and shards, from the wait for a node to the result."""
