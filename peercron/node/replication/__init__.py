"""This node's copy of the state: it proposes commands, applies the log, and compares the result with the others."""
