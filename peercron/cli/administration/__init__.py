"""Commands for tokens, backups and settings."""
