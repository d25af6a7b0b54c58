"""Calls three services through a proxy while their instances are added, drained, stopped and killed.

Arguments: the program `lictor`, the proxy's port, the forwarded port of `db`, and nine free ports.
Only requests that overlap a kill may fail, and no GET. No POST is processed twice.
"""

import collections
import contextlib
import http.client
import itertools
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import grpc

LICTOR, PROXY, DATABASE, *PORTS = sys.argv[1:]
POSTGRESQL = max(Path("/usr/lib/postgresql").iterdir()) / "bin"
# PostgreSQL refuses to run as root.
USER = "postgres" if os.geteuid() == 0 else None
SERVICES = ["web", "rpc", "db"]
LIMIT = 60
NUMBERS = itertools.count()


def run(*command, user=None):
    result = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT, user=user, cwd="/", check=False)
    if result.returncode != 0:
        raise RuntimeError(f"{command}: {result.stdout} {result.stderr}")
    return result.stdout.strip()


def succeeds(*command):
    return subprocess.run(command, capture_output=True, timeout=LIMIT, check=False).returncode == 0


def until(what, condition):
    end = time.monotonic() + LIMIT
    while not condition():
        assert time.monotonic() < end, what
        time.sleep(0.05)


class Member:
    """One instance of each service. None has a check, so only the proxy can notice its death."""

    def __init__(self, name, ports, directory):
        self.name = name
        self.ports = ports
        self.directory = directory
        self.processes = []
        run(POSTGRESQL / "initdb", "--no-sync", "-A", "trust", "-U", "postgres", directory / name, user=USER)

    def start(self):
        web, rpc, db = self.ports
        command = [sys.executable, Path(__file__).with_name("instance.py"), self.name, web, rpc, self.directory / "log"]
        self.processes = [subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)]
        settings = ["-D", self.directory / self.name, "-F", "-h", "127.0.0.1", "-p", db, "-k", "", f"--cluster_name={self.name}"]
        self.processes.append(subprocess.Popen([POSTGRESQL / "postgres", *settings], user=USER, cwd="/", stderr=subprocess.DEVNULL))
        assert self.processes[0].stdout.readline()
        until("PostgreSQL starts", lambda: succeeds(POSTGRESQL / "pg_isready", "-h", "127.0.0.1", "-p", db))
        self.for_each("services register -name={service} -id={id} -address=127.0.0.1 -port={port}")

    def for_each(self, command):
        for service, port in zip(SERVICES, self.ports, strict=True):
            run(LICTOR, *command.format(service=service, id=f"{service}-{self.name}", port=port).split())

    def kill(self):
        # SIGQUIT lets PostgreSQL end all its processes without any shutdown.
        for process, number in zip(self.processes, [signal.SIGKILL, signal.SIGQUIT], strict=False):
            process.send_signal(number)
            process.wait()


def curl():
    return run("curl", "-sS", "--fail-with-body", "--noproxy", "", "-x", f"localhost:{PROXY}", "http://web.service.consul/")


def curl_post():
    return run("curl", "-sS", "--fail-with-body", "--noproxy", "*", "-d", str(next(NUMBERS)), f"http://web.localhost:{PROXY}/")


CONNECTION = http.client.HTTPConnection("127.0.0.1", int(PROXY), timeout=LIMIT)


def python_post():
    CONNECTION.request("POST", "http://web.service.consul/", str(next(NUMBERS)))
    response = CONNECTION.getresponse()
    text = response.read().decode()
    if response.status != 200:
        raise RuntimeError(text)
    return text


OPTIONS = [("grpc.default_authority", "rpc.service.consul"), ("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0)]
SAY = grpc.insecure_channel(f"127.0.0.1:{PROXY}", OPTIONS).stream_stream("/hello.Hello/Say")


def grpc_stream():
    _, last = SAY(iter([b"%d" % next(NUMBERS), b"%d" % next(NUMBERS)]), timeout=LIMIT)
    return last.decode()


def psql():
    return run(POSTGRESQL / "psql", "-XAt", "-h", "127.0.0.1", "-p", DATABASE, "-U", "postgres", "-c", "show cluster_name")


class Client(threading.Thread):
    def __init__(self, call):
        super().__init__(daemon=True, name=call.__name__)
        self.call = call
        # The start of each request, and the member that has answered.
        self.answers = []
        self.failures = []
        self.is_stopped = False
        self.start()

    def run(self):
        while not self.is_stopped:
            start = time.monotonic()
            try:
                self.answers.append((start, self.call()))
            except (RuntimeError, grpc.RpcError) as error:
                self.failures.append((start, time.monotonic(), str(error)))
            time.sleep(0.02)

    def require(self, names, since):
        """Waits for further answers, which must come from exactly these members."""
        def recent():
            return [name for start, name in self.answers if start > since]

        until(f"{self.name} reaches {names}: {self.failures[-1:]}", lambda: len(recent()) >= 10 and set(recent()) >= names)
        assert set(recent()) == names, (self.name, recent())


def play(first, second, third):
    def require(*members):
        since = time.monotonic()
        for client in clients:
            client.require({member.name for member in members}, since)

    def replace(old, new, drain):
        new.start()
        require(old, new)
        old.for_each(drain)
        require(new)
        old.kill()
        old.for_each("services deregister -id={id}")

    def crash(survivor):
        third.start()
        require(survivor, third)
        start = time.monotonic()
        third.kill()
        kills.append((start, time.monotonic()))
        require(survivor)
        third.for_each("services deregister -id={id}")

    kills = []
    first.start()
    clients = [Client(call) for call in (curl, curl_post, python_post, grpc_stream, psql)]
    replace(first, second, "drain -service={service} -id={id} -reason=test")
    crash(second)

    print("kill the servers", flush=True)
    until("the servers are gone", lambda: not succeeds(LICTOR, "operator", "raft", "list-peers"))
    replace(second, first, "maint -enable -service={id}")
    crash(first)

    for client in clients:
        client.is_stopped = True
        client.join()
        print(f"{client.name}: {len(client.answers)} answered, {len(client.failures)} lost in a kill")
        for start, end, error in client.failures:
            assert client.call != curl and any(start < ended and end > begun for begun, ended in kills), (client.name, error)


def main():
    try:
        grpc_stream()
        raise AssertionError("a service without instances has answered")
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.UNAVAILABLE and "rpc.service.consul has no instance" in error.details(), error

    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="lictor-test-")))
        directory.chmod(0o777)
        members = [Member(name, PORTS[number::3], directory) for number, name in enumerate(["first", "second", "third"])]
        for member in members:
            stack.callback(member.kill)
        play(*members)

        [(body, times)] = collections.Counter((directory / "log").read_text().split()).most_common(1)
        assert times == 1, f"request {body} was processed {times} times"


main()
