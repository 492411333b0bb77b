"""Wire: the byte formats of rows, commands, frames and snapshots.

They use msgpack, so decoding never runs code from the data, as pickle can.
"""
