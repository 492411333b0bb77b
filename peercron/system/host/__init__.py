"""Limits and errors of the operating system. This file imports nothing: the guardian runs without site-packages."""
