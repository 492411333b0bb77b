"""The history of a node, in SQLite: ended runs, slots without a run, and the audit log. Old rows are removed."""
