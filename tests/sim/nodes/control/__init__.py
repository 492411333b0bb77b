"""`--work control`: rates, priorities, keys and parts, under faults, edits and repairs."""
