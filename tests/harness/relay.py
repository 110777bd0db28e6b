"""A port in front of a broker, for tests that must act between two requests of a client."""

import contextlib
import socket
import socketserver
import struct
import threading
from collections.abc import Callable, Iterator

from harness.wire import Peer


@contextlib.contextmanager
def relay(broker_address: str, before: Callable[[int], None]) -> Iterator[str]:
    """Yields the address. `before` gets the API key of each request before the broker does.

    Every request must have a response.
    """

    class Connection(socketserver.StreamRequestHandler):
        request: socket.socket

        def handle(self) -> None:
            with Peer(broker_address) as broker, contextlib.suppress(ConnectionError):
                while size := self.rfile.read(4):
                    frame = self.rfile.read(struct.unpack(">i", size)[0])
                    before(struct.unpack(">h", frame[:2])[0])
                    broker.socket.sendall(size + frame)
                    response = broker.frame()
                    self.request.sendall(struct.pack(">i", len(response)) + response)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Connection) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()
