"""The settings of a node: the table of all settings, how they are read, and the timeouts of each profile."""
