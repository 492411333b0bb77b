"""Reads and builds scripts and shell commands. This file imports nothing, because the guardian loads it."""
