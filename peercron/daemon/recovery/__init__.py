"""The ways back after damaged data or a lost majority. `node.restores` restores a snapshot."""
