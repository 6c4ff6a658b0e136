"""What can stand between a worker and its broker."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import grpc


class TcpProxy:
    """Forwards connections until they are cut."""

    def __init__(self, broker):
        host, port = broker.split(":")
        self._broker = (host, int(port))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets = []
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self):
        for connection in list(self._sockets):
            with suppress(OSError), connection:
                connection.shutdown(socket.SHUT_RDWR)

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
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)


class WithoutWork:
    """Forwards StreamingPull and answers Work with UNIMPLEMENTED, like a broker before 0.15."""

    def __init__(self, broker):
        self._channel = grpc.insecure_channel(broker)
        methods = {"StreamingPull": grpc.stream_stream_rpc_method_handler(self._forward)}
        self._server = grpc.server(ThreadPoolExecutor(), [grpc.method_handlers_generic_handler("mq.v1.QueueService", methods)])
        self.address = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        self._server.start()

    def close(self):
        self._server.stop(None)
        self._channel.close()

    def _forward(self, requests, context):
        headers = [header for header in context.invocation_metadata() if header.key.startswith("mq-")]
        return self._channel.stream_stream("/mq.v1.QueueService/StreamingPull")(requests, metadata=headers)
