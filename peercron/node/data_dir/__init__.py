"""The data directory of a member: its identity, and how its log is opened and replaced."""
