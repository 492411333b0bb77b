"""What has run in a period and what runs now, for `peercron report` and the home page."""
