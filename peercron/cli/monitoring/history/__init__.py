"""Commands about the past: which runs have ended, how and why, and what they printed."""
