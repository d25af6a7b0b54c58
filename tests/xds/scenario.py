"""Sends 200 requests a second to the service `hello` while its instances come, drain, fail, move and stop.

No request may fail. An instance that drains or stops must get no more requests, in the median after 100 ms. The requests are
sent through a proxy (`http PORT`) or by a gRPC client that resolves `xds:///hello` (`grpc`).
"""

import argparse
import http.client
import statistics
import subprocess
import sys
import threading
import time
import urllib.request
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

import grpc

SERVICE = "hello"
THREADS = 4
PAUSE = THREADS / 200
# The median time until an instance gets no more requests. A busy machine can delay a single change much longer.
SEEN = 0.1
MEDIAN_SAMPLES = 3
# An instance is silent after this time without a request.
SILENCE = 1.0
# The time in which an instance must get its first request, or become silent.
LIMIT = 20.0
METHOD = "/hello.Hello/Say"

# Sends a request, and returns the port of the instance that answered.
Client = Callable[[], int]


class Instance:
    """A process that runs `instance.py`. A gRPC server cannot imitate a crash: it cancels its calls when it is stopped, and
    clients do not repeat a cancelled call."""

    def __init__(self, kind: str) -> None:
        command = [sys.executable, str(Path(__file__).with_name("instance.py")), kind]
        self.kind = kind
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.process.stdout is not None
        self.port = int(self.process.stdout.readline())

    def crash(self) -> None:
        self.process.kill()
        self.process.communicate()


def http_client(port: int) -> Client:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)

    def call() -> int:
        try:
            connection.request("GET", "/", headers={"Host": f"{SERVICE}.service.consul"})
            response = connection.getresponse()
            body = response.read()
        except OSError:
            connection.close()
            raise
        if response.status != 200:
            raise RuntimeError(f"{response.status} {body.decode(errors='replace')}")
        return int(body)

    return call


def grpc_client() -> Client:
    method = grpc.insecure_channel(f"xds:///{SERVICE}").unary_unary(METHOD, bytes, bytes)

    def call() -> int:
        return int(method(b"", timeout=10))

    return call


class Load:
    """Threads that send requests and record the results."""

    def __init__(self, clients: list[Client]) -> None:
        self.errors: list[str] = []
        self.count = 0
        # When each answered request was sent, by the port of its instance.
        self.sent: defaultdict[int, list[float]] = defaultdict(list)
        # The times from a change until the last request to its instance, by the kind of change.
        self.delays: defaultdict[str, list[float]] = defaultdict(list)
        self.stopped = threading.Event()
        self.threads = [threading.Thread(target=self.run, args=(client,)) for client in clients]
        for thread in self.threads:
            thread.start()

    def run(self, call: Client) -> None:
        due = time.monotonic()
        while not self.stopped.is_set():
            sent = time.monotonic()
            try:
                self.sent[call()].append(sent)
            except (OSError, RuntimeError, http.client.HTTPException, grpc.RpcError) as error:
                self.errors.append(f"after {self.count} requests: {error!r}")
            self.count += 1
            due += PAUSE
            time.sleep(max(0.0, due - time.monotonic()))

    def last_request(self, instance: Instance) -> float:
        return max(self.sent[instance.port], default=0.0)

    def wait_for_requests(self, instance: Instance) -> None:
        start = time.monotonic()
        while self.last_request(instance) < start:
            if time.monotonic() > start + LIMIT:
                raise TimeoutError(f"the instance at port {instance.port} gets no requests")
            time.sleep(0.01)

    def require_silence(self, what: str, instance: Instance) -> None:
        """Waits until the instance is silent, and records the delay."""
        start = time.monotonic()
        while time.monotonic() < max(start, self.last_request(instance)) + SILENCE:
            if time.monotonic() > start + LIMIT:
                raise TimeoutError(f"{what}: it still gets requests after {LIMIT} s")
            time.sleep(0.01)
        self.delays[what].append(max(0.0, self.last_request(instance) - start))

    def stop(self) -> None:
        self.stopped.set()
        for thread in self.threads:
            thread.join()


class Agent:
    """The HTTP API of the host's agent."""

    def __init__(self, address: str) -> None:
        self.address = address

    def put(self, path: str, body: str = "") -> None:
        request = urllib.request.Request(f"http://{self.address}{path}", body.encode(), method="PUT")
        with urllib.request.urlopen(request, timeout=10) as response:
            response.read()

    def register(self, name: str, instance: Instance) -> None:
        check = f'{{"CheckID": "{name}", "TTL": "10m", "Status": "passing"}}'
        address = f'"Address": "127.0.0.1", "Port": {instance.port}'
        # Instances crash during calls, and clients repeat those only on request.
        meta = '"Meta": {"proxy-protocol": "grpc", "proxy-retry": "unavailable"}, ' if instance.kind == "grpc" else ""
        body = f'{{"ID": "{name}", "Name": "{SERVICE}", {address}, {meta}"Check": {check}}}'
        self.put("/v1/agent/service/register", body)


def play(agent: Agent, load: Load, first: Instance) -> Instance:
    """Changes the instances once. `first` is there at the start, and the returned one at the end."""
    drained = Instance(first.kind)
    agent.register("drained", drained)
    load.wait_for_requests(drained)
    agent.put("/v1/agent/service/maintenance/drained?enable=true")
    load.require_silence("drained", drained)
    agent.put("/v1/agent/service/maintenance/drained?enable=false")
    load.wait_for_requests(drained)

    failed = Instance(first.kind)
    agent.register("failed", failed)
    load.wait_for_requests(failed)
    failed.crash()
    time.sleep(0.2)
    agent.put("/v1/agent/check/fail/failed")

    moved = Instance(first.kind)
    agent.register("first", moved)
    load.require_silence("moved", first)
    load.wait_for_requests(moved)
    first.crash()

    for name, instance in (("failed", failed), ("drained", drained)):
        agent.put(f"/v1/agent/service/deregister/{name}")
        load.require_silence(f"{name} and stopped", instance)
    drained.crash()
    return moved


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("agent", help="HOST:PORT of the agent's HTTP API")
    parser.add_argument("seconds", type=float, help="how long to go on")
    parser.add_argument("kind", choices=["http", "grpc"])
    parser.add_argument("port", type=int, nargs="?", default=0, help="the port of the proxy")
    arguments = parser.parse_args()
    is_http = arguments.kind == "http"
    agent, first = Agent(arguments.agent), Instance(arguments.kind)
    agent.register("first", first)
    clients = [http_client(arguments.port) if is_http else grpc_client() for _ in range(THREADS)]
    limit = time.monotonic() + LIMIT
    while True:
        try:
            clients[0]()
            break
        except (OSError, RuntimeError, grpc.RpcError):
            if time.monotonic() > limit:
                raise
            time.sleep(0.1)
    load, begun, rounds = Load(clients), time.monotonic(), 0
    try:
        while rounds == 0 or time.monotonic() - begun < arguments.seconds:
            first = play(agent, load, first)
            rounds += 1
    finally:
        load.stop()
    seconds = time.monotonic() - begun
    agent.put("/v1/agent/service/deregister/first")
    print(f"{load.count} requests in {seconds:.1f} s, {rounds} rounds of changes, {len(load.errors)} errors")
    if load.errors:
        sys.exit("\n".join(load.errors[:10]))
    for what, delays in load.delays.items():
        if len(delays) >= MEDIAN_SAMPLES and statistics.median(delays) > SEEN:
            sys.exit(f"{what}: it got requests that were sent this many seconds later: {delays}")


main()
