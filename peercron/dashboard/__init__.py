"""The files of the web page. A node sends them to the browser."""
