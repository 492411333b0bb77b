"""Commands for tokens, namespaces, backups, recovery and settings."""
