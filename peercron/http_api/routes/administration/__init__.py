"""Routes of tokens, namespaces, backups and rewinds."""
