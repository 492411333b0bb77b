"""Decodes, parses and escapes text. This file imports nothing: the guardian runs without site-packages."""
