"""What a node tells its operator about itself: its log and its counters."""
