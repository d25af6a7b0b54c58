#!/usr/bin/env python3
"""Watches the instances of a service, or keys, through the Lictor agent on this host, and prints the changes.

    python3 -m venv venv
    venv/bin/pip install -r requirements.txt
    venv/bin/python watch.py hello
    venv/bin/python watch.py hello --datacenter=dc2
    venv/bin/python watch.py --query=nearest-hello
    venv/bin/python watch.py --prefix=hello/

Each change is a line:

    = AVAILABLE                         the state of the service
    + web-1/hello-1 10.0.0.1:8080       an instance that is new or has changed
    - web-1/hello-1                     an instance that was removed or is critical
    @ dc2                               the datacenter whose instances a prepared query selects
    ! UNAVAILABLE: ...                  the agent does not respond; earlier lines remain valid

For keys:

    * BEGIN                             the agent has sent all keys: at the start, after a gap or after a restore
    + hello/greeting 'hi'               a key that is new or has changed
    - hello/greeting                    a key that was deleted
    = 3 in total                        the end of a step, which never splits a transaction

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
from keys import KeyWatcher
from protocol import Protocol

TOKEN_REFUSALS = (grpc.StatusCode.UNAUTHENTICATED, grpc.StatusCode.PERMISSION_DENIED)
REQUEST_REFUSALS = (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.FAILED_PRECONDITION,
                    grpc.StatusCode.UNIMPLEMENTED)
# In seconds. The agent sends a heartbeat every 5 s, and HTTP/2 pings detect a lost connection.
SHORTEST_PAUSE, LONGEST_PAUSE = 0.1, 5.0
CHANNEL_OPTIONS = [("grpc.keepalive_time_ms", 10_000), ("grpc.keepalive_timeout_ms", 5_000),
                   ("grpc.max_reconnect_backoff_ms", 1_000), ("grpc.max_receive_message_length", 256 << 20)]


def say(line):
    print(line, flush=True)


class Watcher:
    """The instances of one service, by node and ID, as received from the agent."""

    def __init__(self, protos, service, query, datacenter):
        self.protos = protos
        self.subject = {"service": service} if query is None else {"query": query}
        self.subject["datacenter"] = datacenter
        self.answering_datacenter = None
        self.instances = {}
        self.state = None
        self.position = None
        self.upserted, self.removed = [], []

    def open(self, metadata):
        """Requests the changes since the last stream."""
        self.upserted, self.removed = [], []
        request = self.protos.WatchServiceRequest(**self.subject, resume=self.position)
        return self.protos.WatchService(request, metadata=metadata)

    def take(self, message):
        """Processes the next message of a stream."""
        kind = message.WhichOneof("event")
        if kind == "whole":
            self.upserted.extend(message.whole.instances)
            if message.whole.complete:
                told = {self.key(instance.id) for instance in self.upserted}
                gone = [instance.id for key, instance in self.instances.items() if key not in told]
                self.finish(gone, message.whole)
        elif kind == "delta":
            self.upserted.extend(message.delta.upserted)
            self.removed.extend(message.delta.removed)
            if message.delta.complete:
                self.finish(self.removed, message.delta)
        # Heartbeats and "resumed" contain no changes. Unknown events of later versions are ignored.
        if message.position.digest:
            self.position = message.position

    def finish(self, removed, last_part):
        """Applies a complete set or delta and prints the changes."""
        state = last_part.state
        if "query" in self.subject and last_part.datacenter != self.answering_datacenter:
            self.answering_datacenter = last_part.datacenter
            say(f"@ {last_part.datacenter}")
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


def is_about_keys(arguments):
    return arguments.key is not None or arguments.prefix is not None


def new_watcher(protos, arguments):
    if is_about_keys(arguments):
        return KeyWatcher(protos, arguments.key, arguments.prefix)
    return Watcher(protos, arguments.service, arguments.query, arguments.datacenter)


def watch(agent, arguments):
    """Watches until interrupted, and reconnects when the agent restarts."""
    watcher = None
    pause = SHORTEST_PAUSE
    last_trouble = None
    with agent.channel(CHANNEL_OPTIONS) as channel:
        while True:
            was_accepted = False
            try:
                watcher = watcher or new_watcher(Protocol(channel), arguments)
                for message in watcher.open(agent.metadata()):
                    watcher.take(message)
                    # A heartbeat may precede a refusal by another datacenter.
                    if not message.HasField("heartbeat"):
                        was_accepted = True
                        pause, last_trouble = SHORTEST_PAUSE, None
            except grpc.RpcError as error:
                # Any change of the token's permissions ends an accepted stream, so only a refused start is final.
                if error.code() in TOKEN_REFUSALS and not was_accepted:
                    permissions = "key:read" if is_about_keys(arguments) else "service:read and node:read"
                    sys.exit(f"{error.code().name}: {agent.advice(permissions)}: {error.details()}")
                if error.code() in REQUEST_REFUSALS:
                    sys.exit(f"{error.code().name}: {error.details()}")
                if error.code() != last_trouble:
                    say(f"! {error.code().name}: {error.details()}")
                last_trouble = error.code()
            time.sleep(pause * random.uniform(0.5, 1.0))
            pause = min(2 * pause, LONGEST_PAUSE)


def main():
    parser = argparse.ArgumentParser(description="Prints the instances of a service, or keys, as they come and go.")
    subject = parser.add_mutually_exclusive_group(required=True)
    subject.add_argument("service", nargs="?", help="the service's name")
    subject.add_argument("--query", metavar="NAME", help="the name or the ID of a prepared query")
    subject.add_argument("--key", metavar="NAME", help="one key")
    subject.add_argument("--prefix", metavar="TEXT", help="all keys that start with this text")
    parser.add_argument("--datacenter", metavar="NAME", help="of the service or the query [default: the agent's]")
    add_flags(parser)
    arguments = parser.parse_args()
    if arguments.datacenter and is_about_keys(arguments):
        parser.error("keys can be watched only in the agent's own datacenter (remove --datacenter)")
    try:
        watch(Connection.from_flags(arguments), arguments)
    except SettingsError as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        pass


if __name__ == "__main__":
    main()
