"""The content of the cluster: 200 services with about 460 instances on 30 hosts, and their keys."""

import base64
import itertools
import os
import subprocess
import urllib.parse
import uuid

from agent import Agent
from large import MOST

HOSTS = [f"ip-10-1-0-{number}.eu-central-1.compute.internal" for number in range(30)]
TEAMS = ["orders", "returns", "pricing", "coupons", "reviews", "shipping", "invoices", "accounts", "catalog", "support"]
PARTS = ["api", "worker", "cache", "export", "import", "gateway", "admin", "events", "indexer", "notification-dispatcher"]
# One of the 60 instances of `LARGE` fails, and both of `DOWN`. `FULL_HOST` has a warning of its own, and no service.
LARGE = "orders-api-production"
FAILING = 39
DOWN = "shipping-notification-dispatcher-production"
FULL_HOST = "ip-10-1-9-1.eu-central-1.compute.internal"
RULE = "traefik.http.routers.orders.rule=Host(`shop.example.com`) && (PathPrefix(`/api/v2/orders`) || PathPrefix(`/basket`))"
SETTINGS = '{\n  "database": "%s-db.service.consul",\n  "pool": 20,\n  "timeout": "5s"\n}\n'


def instance_id(service, number):
    return f"_nomad-task-{uuid.uuid5(uuid.NAMESPACE_DNS, f'{number}.{service}')}-server-{service}-http"


def instance_path(number):
    """The address of an instance of `LARGE`."""
    query = {"node": HOSTS[number % len(HOSTS)], "id": instance_id(LARGE, number)}
    return f"services/{LARGE}/instance?{urllib.parse.urlencode(query)}"


def instance(name, number, host):
    service = {
        "Service": name,
        "ID": instance_id(name, number),
        "Port": 20000 + number,
        "Tags": ["traefik.enable=true", "v2", RULE] if name == LARGE else ["v1", "prometheus"],
        "Meta": {"external-source": "nomad", "build": f"b{7000 + number}"},
    }
    fails = name == DOWN or (name, number) == (LARGE, FAILING)
    result = "connection refused" if fails else "200 OK"
    check = {
        "Node": HOSTS[host],
        "CheckID": f"_nomad-check-{uuid.uuid5(uuid.NAMESPACE_DNS, service['ID']).hex}",
        "Name": "ready",
        "ServiceID": service["ID"],
        "Status": "critical" if fails else "passing",
        "Output": f"HTTP GET http://10.1.0.{host}:{service['Port']}/health: {result}",
    }
    yield {"Service": {"Verb": "set", "Node": HOSTS[host], "Service": service}}
    yield {"Check": {"Verb": "set", "Check": check}}


def operations():
    for number, name in enumerate(HOSTS):
        node = {"Node": name, "Address": f"10.1.0.{number}", "Meta": {"zone": f"eu-central-1{'abc'[number % 3]}"}}
        yield {"Node": {"Verb": "set", "Node": node}}
    for place, (team, part, stage) in enumerate(itertools.product(TEAMS, PARTS, ["production", "staging"])):
        name = f"{team}-{part}-{stage}"
        for number in range(60 if name == LARGE else 2):
            yield from instance(name, number, (place + number) % len(HOSTS))
        value = base64.b64encode((SETTINGS % team).encode()).decode()
        yield {"KV": {"Verb": "set", "Key": f"config/{stage}/{team}/{part}.json", "Value": value}}


def admin(*command):
    """The output of a command in a shell that has read `admin.env`."""
    shell = ["sh", "-c", '. "$0" && exec "$@"', os.environ["LICTOR_ADMIN"]]
    return subprocess.run([*shell, *command], check=True, stdout=subprocess.PIPE).stdout


class Registry(Agent):
    """The server whose page is tested, used with the token of `admin.env`."""

    def __init__(self):
        super().__init__(os.environ["LICTOR_SERVER"], admin("printenv", "CONSUL_HTTP_TOKEN").decode().strip())
        self.address = os.environ.get("LICTOR_SERVER_PAGE") or os.environ["LICTOR_SERVER"]
        self.sidecar = Agent(os.environ["LICTOR_SIDECAR"], self.token)

    def fill(self):
        every = list(operations())
        for at in range(0, len(every), MOST):
            self.put("/v1/txn", every[at:at + MOST])
        self.register(FULL_HOST, checks=[{"Name": "Disk", "Status": "warning", "Output": "91 % used"}], Address="10.1.9.1")

    def new_token(self, name, rules):
        self.put("/v1/acl/policy", {"Name": name, "Rules": rules})
        return self.put("/v1/acl/token", {"Description": name, "Policies": [{"Name": name}]})

    def export(self, prefix):
        return admin(os.environ["LICTOR_PROGRAM"], "kv", "export", prefix)
