"""The log and the counters of a node, for its operator."""
