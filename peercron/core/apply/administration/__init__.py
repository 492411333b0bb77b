"""Access tokens, stored secrets, the namespaces of teams, and the audit log."""
