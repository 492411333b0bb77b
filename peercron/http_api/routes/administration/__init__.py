"""Routes of tokens and backups."""
