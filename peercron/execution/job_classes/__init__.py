"""The node's side of the class processes, which run job classes."""
