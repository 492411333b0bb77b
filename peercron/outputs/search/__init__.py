"""The search of all outputs: each member searches its files, and one node then reads or names what they lack."""
