"""Writes the OpenAPI document from the declarations in `peercron.api`.

A node imports this package at the first request for the document.
"""
