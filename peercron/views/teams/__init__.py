"""The effects of a namespace's settings, and the use of the limits that all namespaces share."""
