#!/usr/bin/env python3
"""Watches the instances of a service through the Lictor agent on this host, and prints the changes.

    python3 -m venv venv
    venv/bin/pip install -r requirements.txt
    venv/bin/python watch.py hello

Each change is a line:

    = AVAILABLE                         the state of the service
    + web-1/hello-1 10.0.0.1:8080       an instance that is new or has changed
    - web-1/hello-1                     an instance that was removed or is critical
    ! UNAVAILABLE: ...                  the agent does not respond; earlier lines remain valid

It needs only this folder. `--help` lists the flags and variables for a token and TLS. The code shows everything that
a client of this protocol must do: collect parts until they are complete, store the last position that has a digest, and
send it when reconnecting, so that no change is received twice.
"""

import argparse
import random
import sys
import time

import grpc
from connection import Connection, SettingsError, add_flags
from protocol import Protocol

TOKEN_REFUSALS = (grpc.StatusCode.UNAUTHENTICATED, grpc.StatusCode.PERMISSION_DENIED)
# In seconds. The agent sends a heartbeat every 5 s, and HTTP/2 pings detect a lost connection.
SHORTEST_PAUSE, LONGEST_PAUSE = 0.1, 5.0
CHANNEL_OPTIONS = [("grpc.keepalive_time_ms", 10_000), ("grpc.keepalive_timeout_ms", 5_000),
                   ("grpc.max_reconnect_backoff_ms", 1_000)]


def say(line):
    print(line, flush=True)


class Watcher:
    """The instances of one service, by node and ID, as received from the agent."""

    def __init__(self, protos, service):
        self.protos = protos
        self.service = service
        self.instances = {}
        self.state = None
        self.position = None
        self.upserted, self.removed = [], []

    def request(self):
        """Requests the changes since the last stream."""
        self.upserted, self.removed = [], []
        return self.protos.WatchServiceRequest(service=self.service, resume=self.position)

    def take(self, message):
        """Processes the next message of a stream."""
        kind = message.WhichOneof("event")
        if kind == "whole":
            self.upserted.extend(message.whole.instances)
            if message.whole.complete:
                told = {self.key(instance.id) for instance in self.upserted}
                gone = [instance.id for key, instance in self.instances.items() if key not in told]
                self.finish(gone, message.whole.state)
        elif kind == "delta":
            self.upserted.extend(message.delta.upserted)
            self.removed.extend(message.delta.removed)
            if message.delta.complete:
                self.finish(self.removed, message.delta.state)
        # Heartbeats and "resumed" contain no changes. Unknown events of later versions are ignored.
        if message.position.digest:
            self.position = message.position

    def finish(self, removed, state):
        """Applies a complete set or delta and prints the changes."""
        for identity in removed:
            if self.instances.pop(self.key(identity), None):
                say(f"- {identity.node}/{identity.instance}")
        for instance in self.upserted:
            if self.instances.get(self.key(instance.id)) != instance:
                say(f"+ {instance.id.node}/{instance.id.instance} {instance.address}:{instance.port}")
            self.instances[self.key(instance.id)] = instance
        if state != self.state:
            say(f"= {self.protos.ServiceState.Name(state).removeprefix('SERVICE_STATE_')}")
        self.state = state
        self.upserted, self.removed = [], []

    @staticmethod
    def key(identity):
        return identity.node.lower(), identity.instance.lower()


def watch(agent, service):
    """Watches until interrupted, and reconnects when the agent restarts."""
    watcher = None
    pause = SHORTEST_PAUSE
    last_trouble = None
    with agent.channel(CHANNEL_OPTIONS) as channel:
        while True:
            was_accepted = False
            try:
                watcher = watcher or Watcher(Protocol(channel), service)
                for message in watcher.protos.WatchService(watcher.request(), metadata=agent.metadata()):
                    was_accepted = True
                    watcher.take(message)
                    pause, last_trouble = SHORTEST_PAUSE, None
            except grpc.RpcError as error:
                # Any change of the token's permissions ends an accepted stream, so only a refused start is final.
                if error.code() in TOKEN_REFUSALS and not was_accepted:
                    sys.exit(f"{error.code().name}: {agent.advice()}: {error.details()}")
                if error.code() in (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.FAILED_PRECONDITION):
                    sys.exit(f"{error.code().name}: {error.details()}")
                if error.code() != last_trouble:
                    say(f"! {error.code().name}: {error.details()}")
                last_trouble = error.code()
            time.sleep(pause * random.uniform(0.5, 1.0))
            pause = min(2 * pause, LONGEST_PAUSE)


def main():
    parser = argparse.ArgumentParser(description="Prints the instances of a service as they come and go.")
    parser.add_argument("service", help="the service's name")
    add_flags(parser)
    arguments = parser.parse_args()
    try:
        watch(Connection.from_flags(arguments), arguments.service)
    except SettingsError as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        pass


if __name__ == "__main__":
    main()
