"""Slots: which of them may run, and which are done."""
