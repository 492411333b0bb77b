"""The access tokens of a new cluster, and of a node that has just started."""
