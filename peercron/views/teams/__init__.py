"""What the settings of a namespace affect, and who uses the limits that all namespaces share."""
