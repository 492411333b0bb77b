"""Takes the cluster's time back; see `model.rewinds`."""
