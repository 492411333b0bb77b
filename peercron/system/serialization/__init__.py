"""Converts Python values to JSON and back, by their type hints."""
