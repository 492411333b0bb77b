"""Finds the problems that need a watcher, and sends the alerts that are due."""
