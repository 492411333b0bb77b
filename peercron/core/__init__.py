"""The pure core: plain data, and the functions that read and change it.

House rules:
1. No IO, no clock, no randomness. Functions get the current time as an argument.
2. Only `peercron.core.apply` changes replicated data. It returns refusals as values, not as exceptions.
3. Rows are frozen. A change puts a new row into the table. Code that still has the old row sees no change.
4. Replicated data is integers, strings, bytes, tuples and rows of these: no floats, datetimes, or sets.
5. Modules here import only from `peercron.core`, `peercron.units`, `peercron.first_use` and the standard library.
   `schedule` also imports croniter, and `struct_rows` imports msgspec.
"""
