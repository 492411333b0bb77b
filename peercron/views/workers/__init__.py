"""Workers and their groups: counts, faults, and thousands of hosts at a glance."""
