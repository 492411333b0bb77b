"""The metric families of GET /metrics: those of the cluster, and those of one node."""
