"""Lookups through CoreDNS, and writes through the servers' Service, while a step of the test runs."""

import http.client
import json
import socket
import ssl
import struct
import threading
import time
import uuid
from contextlib import closing, contextmanager

from cluster import COREDNS, admin, get, pod_finds, run, secret, until

PAUSE = 0.05
MAX_LOOKUP_OUTAGE = 1.0
# Short, so that one lost packet does not count as an outage.
LOOKUP_TIMEOUT = 0.25


class Probe(threading.Thread):
    """Repeats an attempt, and measures the longest time from the start of a failed one to the next success."""

    def __init__(self, attempt):
        super().__init__(daemon=True)
        self.attempt = attempt
        self.stopped = threading.Event()
        self.count = 0
        self.failures = 0
        self.longest_outage = 0.0
        self.start()

    def run(self):
        failing_since = None
        while not self.stopped.wait(PAUSE):
            began = time.monotonic()
            try:
                succeeded = self.attempt()
            except (OSError, http.client.HTTPException):
                succeeded = False

            self.count += 1
            if not succeeded:
                self.failures += 1
                failing_since = failing_since or began
            if failing_since:
                self.longest_outage = max(self.longest_outage, time.monotonic() - failing_since)
            if succeeded:
                failing_since = None

    def stop(self, name):
        assert self.is_alive(), f"the {name} have ended early"
        self.stopped.set()
        self.join()
        print(f"   {self.failures} of {self.count} {name} failed, for at most {self.longest_outage:.2f} s")


def resolves(service, address):
    name = b"".join(bytes([len(label)]) + label.encode() for label in (service, "service", "consul", ""))
    query = struct.pack("!6H", 1, 0x100, 1, 0, 0, 0) + name + struct.pack("!2H", 1, 1)
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(LOOKUP_TIMEOUT)
        client.sendto(query, (COREDNS, 53))
        return socket.inet_aton(address) in client.recv(4096)


class Servers:
    """A client of the servers' HTTPS, with full access."""

    def __init__(self):
        files = secret("lictor-admin")
        self.address = get("service lictor")["spec"]["clusterIP"]
        self.headers = {"X-Consul-Token": files["token"]}
        self.tls = ssl.create_default_context(cadata=files["ca.pem"])
        self.tls.check_hostname = False

    def put(self, key):
        with closing(http.client.HTTPSConnection(self.address, 8501, context=self.tls, timeout=2)) as connection:
            connection.request("PUT", f"/v1/kv/{key}", headers=self.headers)
            return connection.getresponse().read().strip() == b"true"


class Traffic:
    def __init__(self):
        # The address of each service that must stay in DNS.
        self.services = {}
        self.acknowledged = set()

    def register(self, service, address, host=""):
        """Registers a service at the node's sidecar, or at the agent that the command `host` leads to."""
        token = json.loads(admin(f"acl token create -service-identity={service} -format=json"))["SecretID"]
        run(f"{host} lictor services register -token={token} -name={service} -port=80")
        pod_finds(service, address)
        self.services[service] = address

    @contextmanager
    def running(self):
        servers = Servers()
        with self.looking_up():
            writes = Probe(lambda: self.write(servers))
            try:
                yield writes
                count = len(self.acknowledged)
                until("writes succeed", lambda: len(self.acknowledged) > count)
            finally:
                writes.stop("writes")
        self.check_writes()

    @contextmanager
    def looking_up(self):
        lookups = Probe(lambda: all(resolves(*service) for service in self.services.items()))
        try:
            yield
        finally:
            lookups.stop("lookups")
        assert lookups.longest_outage <= MAX_LOOKUP_OUTAGE

    def write(self, servers):
        key = f"test/{uuid.uuid4()}"
        if not servers.put(key):
            return False
        self.acknowledged.add(key)
        return True

    def check_writes(self):
        stored = until("the keys are read", lambda: admin("kv get -keys test/"))
        lost = self.acknowledged - set(stored.split())
        assert not lost, f"{len(lost)} of {len(self.acknowledged)} acknowledged writes are lost"
