"""The outputs of runs in the cluster: copies on other members, reading from any node, and the search."""
