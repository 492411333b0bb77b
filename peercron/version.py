"""The version of this release."""

__version__ = "0.8.0.dev0"
