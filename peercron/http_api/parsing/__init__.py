"""Reads the parts of a request that several routes share: parameters, headers and bodies."""
