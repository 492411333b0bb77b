"""The files of outputs on one host: how they are written, synced and pruned. `peercron.outputs` goes on from here."""
