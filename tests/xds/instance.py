"""An instance of the service `hello`. It prints its port, answers each request with that port, and ends with its input."""

import argparse
import http.server
import sys
import threading
from concurrent import futures

THREADS = 4


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    # Headers and body leave together.
    wbufsize = -1

    def do_GET(self) -> None:
        body = str(self.connection.getsockname()[1]).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


def announce_and_wait(port: int) -> None:
    print(port, flush=True)
    sys.stdin.read()


def serve_http() -> None:
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    announce_and_wait(server.server_port)


def serve_grpc() -> None:
    import grpc

    server = grpc.server(futures.ThreadPoolExecutor(THREADS), options=[("grpc.so_reuseport", 0)])
    port = server.add_insecure_port("127.0.0.1:0")
    handler = grpc.unary_unary_rpc_method_handler(lambda request, context: str(port).encode())
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("hello.Hello", {"Say": handler}),))
    server.start()
    announce_and_wait(port)
    server.stop(None)


def main() -> None:
    servers = {"http": serve_http, "grpc": serve_grpc}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kind", choices=servers)
    servers[parser.parse_args().kind]()


main()
