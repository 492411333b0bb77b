"""Schedules for people: their meaning in words, and hints on the dialects of other products."""
