"""Restores of snapshots and recoveries, and what they do to tokens, nodes and the time that is lost."""
