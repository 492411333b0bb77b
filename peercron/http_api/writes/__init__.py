"""Carries out what a request changes: proposes its commands, or asks another member."""
