"""Real workers on simulated hosts, with their faults, their jobs, their checks and their mutants."""
