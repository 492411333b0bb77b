"""The runs of a period and those of the present, for `peercron report` and the home page."""
