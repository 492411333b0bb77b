"""The commands of `peercron flow`."""
