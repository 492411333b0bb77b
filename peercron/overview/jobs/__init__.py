"""The list of jobs: it sums up, searches, counts and sorts them."""
