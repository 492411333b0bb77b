"""Delivers the output of each ended attempt to a second member, the archive and the mail, and removes old ones."""
