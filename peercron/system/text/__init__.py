"""Reads and writes text and JSON. This file imports nothing: the guardian runs without site-packages."""
