"""What can stand between a worker and its broker."""

import socket
import threading
from contextlib import suppress


class TcpProxy:
    """Forwards connections until they are cut."""

    def __init__(self, broker):
        host, port = broker.split(":")
        self._broker = (host, int(port))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets = []
        self._frozen = set()
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self):
        for connection in list(self._sockets):
            with suppress(OSError), connection:
                connection.shutdown(socket.SHUT_RDWR)

    def freeze(self):
        """The present connections stay open and forward nothing more. New ones work."""
        self._frozen.update(self._sockets)

    def close(self):
        self._sockets.append(self._listener)
        self.cut()

    def _accept(self):
        with suppress(OSError):
            while True:
                pair = [self._listener.accept()[0], socket.create_connection(self._broker)]
                self._sockets += pair
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=self._forward, args=ends, daemon=True).start()

    def _forward(self, source, target):
        with suppress(OSError):
            while data := source.recv(65536):
                if source not in self._frozen:
                    target.sendall(data)
            if source not in self._frozen:
                target.shutdown(socket.SHUT_WR)
