"""Why a job runs or does not run, and when it would."""
