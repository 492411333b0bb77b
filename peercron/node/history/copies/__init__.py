"""Copies rows of the history between members, so that no member's absence or departure leaves a gap."""
