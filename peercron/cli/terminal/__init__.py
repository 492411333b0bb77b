"""Fits tables and sentences to the width of a terminal."""
