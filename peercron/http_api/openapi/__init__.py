"""Writes the OpenAPI document from the declarations in `peercron.formats.api`.

A node imports this package at the first request for the document.
"""
