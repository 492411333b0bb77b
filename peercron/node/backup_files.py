"""Moved to `client.backup_files`."""

from peercron.client.backup_files import *  # noqa: F403
