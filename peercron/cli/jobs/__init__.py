"""Commands for jobs and their runs, flows, calendars, pools and secrets, and the import of crontabs."""
