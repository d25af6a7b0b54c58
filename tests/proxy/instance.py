"""An instance with HTTP and gRPC: `instance.py NAME HTTP_PORT GRPC_PORT LOG`. It logs the body of each call, and answers with
its name. It ends with its standard input."""

import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import grpc

NAME, HTTP_PORT, GRPC_PORT, LOG = sys.argv[1:]


def process(body):
    with open(LOG, "ab") as log:
        log.write(body + b"\n")
    # Keeps requests open, so that a kill hits some.
    time.sleep(0.03)
    return NAME.encode()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        answer = process(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(answer), answer))

    do_GET = do_POST


# Connections end with GOAWAY twice a second.
server = grpc.server(ThreadPoolExecutor(8), options=[("grpc.max_connection_age_ms", 500)])
method = grpc.stream_stream_rpc_method_handler(lambda bodies, _: map(process, bodies))
server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("hello.Hello", {"Say": method})])
server.add_insecure_port(f"127.0.0.1:{GRPC_PORT}")
server.start()
threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", int(HTTP_PORT)), Handler).serve_forever, daemon=True).start()
print("ready", flush=True)
sys.stdin.read()
