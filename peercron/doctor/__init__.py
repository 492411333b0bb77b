"""The findings of `peercron doctor`: about the cluster, from the state alone, and about this node."""
