"""The forms in which the output of an attempt travels: pieces, frames, packed copies, and the short form."""
