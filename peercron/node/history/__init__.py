"""The history file of a node, in SQLite: runs that have ended, and slots that got no run. Old rows are removed."""
