"""Commands that run a cluster: nodes, members and workers."""
