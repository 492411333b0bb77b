"""Findings about this node alone: its host, its settings, its certificate and its log."""
