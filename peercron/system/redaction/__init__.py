"""Keeps secrets out of outputs, logs and messages. This file imports nothing, because the guardian loads it."""
