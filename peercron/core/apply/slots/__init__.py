"""Slots: which of them get a run, the ledger of their outcomes, and backfills, calendars and pauses."""
