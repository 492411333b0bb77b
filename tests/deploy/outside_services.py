"""A mail server on port 25 and a watcher on port 80 of the given address. Both print what they get."""

# ruff: noqa: T201 - the test reads the output
from __future__ import annotations

import socketserver
import sys
import threading


class Mail(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        self.wfile.write(b"220 hello\r\n")
        in_body = False
        for line in self.rfile:
            print(line.decode().rstrip(), flush=True)
            if not in_body or line == b".\r\n":
                verb = line[:4].upper()
                in_body = verb == b"DATA"
                self.wfile.write({b"DATA": b"354 go on\r\n", b"QUIT": b"221 bye\r\n"}.get(verb, b"250 ok\r\n"))


class Watcher(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        while line := self.rfile.readline().strip():
            print(line.decode(), flush=True)
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")


if __name__ == "__main__":
    mail = socketserver.ThreadingTCPServer((sys.argv[1], 25), Mail)
    watcher = socketserver.ThreadingTCPServer((sys.argv[1], 80), Watcher)
    threading.Thread(target=mail.serve_forever, daemon=True).start()
    print("listening", flush=True)
    watcher.serve_forever()
