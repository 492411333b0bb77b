"""An operator who makes everyday mistakes and follows the recipes of the manual, while the usual faults go on."""
