"""One table of cases, on which `lictor status` and all views must agree."""

import collections
import json
import os
import subprocess

from history import BAR, is_readable
from steps import step
from traffic import ANSWER, ROWS

# The kinds of instances: the status of the check, what takes it out of traffic, and the expected state.
INSTANCES = {
    "good": ("passing", None, "passing"),
    "slow": ("warning", None, "warning"),
    "dead": ("critical", None, "critical"),
    "idle": ("passing", "drain", "drained"),
    "stopped": ("critical", "drain", "drained"),
    "serviced": ("passing", "node", "drained"),
    "light": ("passing", "weight", "passing"),
}
# A service is named after its instances. The worst state is first.
SERVICES = {
    "dead": "down",
    "dead-idle": "down",
    "dead-good-idle": "degraded",
    "dead-slow": "degraded",
    "idle-serviced": "drained",
    "stopped": "drained",
    "idle-slow": "warning",
    "good-idle": "passing",
    "good-stopped": "passing",
    "light": "passing",
}
# All instances of `case-drained` and `case-failed` have a drain.
NODES = {"case-drained": "drained", "case-failed": "critical", "case-host": "passing", "case-serviced": "drained"}
OF_DRAINED_HOSTS = ["moved", "shifted"]
# The first link and the state of each row.
STATES = """return [...document.querySelectorAll('virtual-rows .row')]
  .map((row) => [row.querySelector('a').innerText, row.children[1].querySelector('.badge').classList[1]])"""


def expected(name):
    """The states of a service's instances, by ID."""
    return {f"{name}.{kind}": INSTANCES[kind][2] for kind in name.split("-")}


def fill(registry):
    registry.register("case-serviced", checks=[{"CheckID": "_node_maintenance", "Name": "Maintenance", "Type": "maintenance", "Status": "critical"}])
    for node, own in {"case-drained": "passing", "case-failed": "critical"}.items():
        for name in OF_DRAINED_HOSTS:
            registry.register(node, {"Service": name, "ID": name}, [{"Name": "disk", "Status": own}])
            registry.put(f"/v1/lictor/drains/{name}?node={node}&reason=case&force")
    for name in SERVICES:
        for kind in name.split("-"):
            status, measure, _ = INSTANCES[kind]
            instance = f"{name}.{kind}"
            node = "case-serviced" if measure == "node" else "case-host"
            registry.register(node, {"Service": name, "ID": instance, "Tags": ["case"]}, [{"Name": instance, "ServiceID": instance, "Status": status}])
            if measure in ("drain", "weight"):
                registry.put(f"/v1/lictor/drains/{name}?id={instance}&reason=case&force" + ("&weight=3" if measure == "weight" else ""))


def status(registry, flag, stdout=subprocess.PIPE):
    command = [os.environ["LICTOR_PROGRAM"], "status", f"-http-addr={registry.base}", f"-token={registry.token}", *flag.split()]
    return subprocess.run(command, check=False, stdout=stdout, text=True).stdout


def everything(page, registry):
    with step("states: the command has those of the table"):
        fill(registry)
        report = json.loads(status(registry, "-format=json"))
        rows = [row for row in report["Services"] if row["Name"] in SERVICES]
        assert [(row["Name"], row["Status"]) for row in rows] == list(SERVICES.items()), rows
        for row in rows:
            assert all(row[state.title()] == count for state, count in collections.Counter(expected(row["Name"]).values()).items()), row
    with step("states: the overview has the totals of the command, and the servers on its first screen", page):
        page.go("")
        for state, count in collections.Counter(row["Status"] for row in report["Services"]).items():
            page.link(f"{count} {state}")
            assert page.text(f".tile[aria-label=Services] .{state}") == f"{count} {state}"
        for state in ["critical", "drained", "warning", "passing"]:
            assert page.text(f".tile[aria-label=Instances] .{state}") == f"{sum(row[state.title()] for row in report['Services'])} {state}"
        failing = sum(check["Status"] == "critical" for check in report["FailingChecks"])
        page.sees(f"{failing} critical", ".tile[aria-label=Checks]")
        page.sees("2 drained", ".tile[aria-label=Nodes]")
        page.sees("Down: ", "overview-down")
        down = [row["Name"] for row in report["Services"] if row["Status"] == "down"]
        assert sorted(link.text for link in page.all("overview-down a")) == sorted(down), page.text("overview-down")
        page.sees(registry.get("/v1/agent/self")["Config"]["LictorVersion"], "overview-servers")
        page.sees(f"{failing} checks", "overview-critical")
        page.sees("drained", "overview-feed")
        assert page.js("return document.querySelector('overview-servers').getBoundingClientRect().bottom < innerHeight")
        is_readable(page)
    views(page)
    with step("states: a role that no healthy instance has makes its service down", page):
        role = {"Name": "role", "ServiceID": "vacant", "Definition": {"TCP": "127.0.0.1:9", "Interval": "1h", "Tag": "primary"}}
        node = {"Node": "role-host", "Address": "127.0.0.9", "NodeMeta": {"external-node": "true"}}
        registry.put("/v1/catalog/register", {**node, "Service": {"Service": "vacant"}, "Check": role})
        assert json.loads(status(registry, "-format=json -service=vacant"))["Services"][0]["Status"] == "down"
        page.go("")
        page.sees("vacant", "overview-down")
        page.go("services?filter=vacant&state=down")
        page.sees("no healthy instance has the role “primary”")
        page.go("services/vacant")
        page.sees("down", ".sub .badge")
        page.sees("the role “primary”", ".notice.roles")
        is_readable(page)
        registry.put("/v1/catalog/deregister", {"Node": "role-host", "CheckID": "role"})
        page.sees("passing", ".sub .badge")
        registry.put("/v1/catalog/deregister", {"Node": "role-host"})
    with step("states: a drained host returns in one step", page):
        page.go("nodes/case-drained")
        page.click("End all drains …")
        page.sees("for 2 services", "dialog")
        page.click("End drains")
        page.sees("passing", ".sub .badge")
        page.misses("End all drains")
        left = [(drain["Service"], drain["Node"]) for drain in registry.get("/v1/lictor/drains/") if drain["Service"] in OF_DRAINED_HOSTS]
        assert left == [(name, "case-failed") for name in OF_DRAINED_HOSTS], left
    with step("states: in a terminal, the command has short lines for Nomad's IDs"):
        terminal, output = os.openpty()
        status(registry, "-service=orders-api-production", output)
        lines = os.read(terminal, 4096).decode().splitlines()
        assert max(map(len, lines)) <= 120 and any("_nomad-task" in line for line in lines), lines


def views(page):
    with step("states: the lists of services and nodes have those of the table", page):
        for path, states in [("nodes?filter=case-&sort=name", NODES), ("services?filter=case", SERVICES)]:
            page.go(path)
            page.wait("all rows", ROWS, len(states))
            assert [tuple(row) for row in page.js(STATES)] == list(states.items()), page.js(STATES)
        is_readable(page)
    with step("states: so have the views of each service and of a node", page):
        for name, state in SERVICES.items():
            page.go(f"services/{name}")
            page.title(name)
            page.sees(state, ".sub .badge")
            assert dict(page.js(STATES)) == expected(name), name
        for name, state in NODES.items():
            page.go(f"nodes/{name}")
            page.title(name)
            page.sees(state, ".sub .badge")
        page.sees("drained", ".of-node")
        assert not page.all("main .critical")
    with step("states: the bar of a day tells a drain from the failure before it", page):
        page.go("services/stopped")
        page.wait("the failure", BAR, "critical from")
        page.go("services/idle-serviced")
        page.wait("the drain", BAR, "drained from")
        assert not page.all(".instances .critical")
    with step("states: the map has those of the table", page):
        edges = [{"From": "case-host", "FromKind": "node", "To": name, "Exists": True, "Rate": 1, "Watches": 0, "Hosts": 1} for name in SERVICES]
        coverage = {"Agents": 2, "Reporting": 2, "Silent": [], "Since": "2026-01-01T00:00:00Z"}
        page.js(ANSWER, "/v1/lictor/usage/map", 200, json.dumps({"Coverage": coverage, "Edges": edges, "Total": len(edges)}))
        page.go("map")
        page.wait("the marks", "return document.querySelector('.map .badge')")
        marks = page.js("return [...document.querySelectorAll('.map .badge')].map((mark) => [mark.nextSibling.innerText, mark.title])")
        assert dict(marks) == {name: state for name, state in SERVICES.items() if state != "passing"}, marks
