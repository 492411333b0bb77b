"""Finds the output of an attempt: in a file of this node, in the replicated state, or on a worker."""
