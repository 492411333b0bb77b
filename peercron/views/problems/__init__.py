"""The one list of problems: what is wrong, what covers what, and which step repairs it. All views only render it."""
