"""A cluster from `lictor init` loses two of its three servers, and then the last one, while its pages are open."""

import json
import os
import signal
import time

from agent import Agent
from browser import Page
from history import is_readable
from production.registry import Registry
from steps import step

# Longest time until gossip has noticed a failure, in seconds.
GOSSIP_LIMIT = 45
# A first election of more than 0.8 seconds counts as an outage. For so many seconds afterwards, a host that the servers lose
# before gossip does gets a hint. Nothing shows that recovery until then.
RECOVERY = 31
PROVOKED = ["no leader", "missing permission"]
# Whether a row of a table in the first argument has all other arguments.
HAS_ROW = """const [where, ...texts] = arguments;
return [...document.querySelectorAll(`${where} virtual-rows .row`)].some((row) => texts.every((text) => row.innerText.includes(text)))"""
ASKED = "return performance.getEntriesByType('resource').some((each) => each.name.includes('/v1/lictor/outage'))"


def sees_row(page, *texts, where="main"):
    page.wait(f"a row with {texts}", HAS_ROW, where, *texts, limit=GOSSIP_LIMIT)


def sees_total(page, tile, text):
    page.sees(text, f".tile[aria-label={tile}]", limit=GOSSIP_LIMIT)


def picture(page, name):
    if directory := os.environ.get("LICTOR_PAGE_PICTURES"):
        page.driver.save_screenshot(os.path.join(directory, f"outage-{name}.png"))


def enter(page, token):
    page.resize(1360, 1400)
    page.open()
    page.use_token(token)


def before(page, hosts, calm_at):
    with step("outage: nothing about it is requested while a leader answers", page, provoking=PROVOKED):
        sees_total(page, "Instances", "6 passing")
        time.sleep(max(0, calm_at - time.monotonic()))
        os.kill(hosts[2]["process"], signal.SIGSTOP)
        sees_total(page, "Nodes", "1 critical")
        assert not page.js(ASKED)


def without_quorum(page, servers, hosts, token):
    """The first host's check fails, the second host dies, and the third one returns."""
    with step("outage: the open overview of a server names the missing ones", page, provoking=PROVOKED):
        for server in servers[1:]:
            os.kill(server["process"], signal.SIGKILL)
        page.sees("No leader", "header", limit=GOSSIP_LIMIT)
        os.kill(hosts[2]["process"], signal.SIGCONT)
        os.kill(hosts[1]["process"], signal.SIGKILL)
        Agent(hosts[0]["http"], token).put("/v1/agent/check/fail/web")
        page.sees("2 of 3 missing", "overview-servers", limit=GOSSIP_LIMIT)
        sees_row(page, servers[0]["name"], "running", where="overview-servers")
        sees_row(page, servers[1]["name"], "missing", where="overview-servers")
        page.sees(" s old", "overview-servers")
    with step("outage: the totals have the hints", page, provoking=PROVOKED):
        for tile, text in [("Nodes", "3 doubted"), ("Nodes", "3 passing"), ("Instances", "4 doubted"), ("Instances", "2 passing"), ("Services", "2 degraded")]:
            sees_total(page, tile, text)
        page.sees("host is reachable", "overview-critical")
        picture(page, "overview")
        is_readable(page)
    with step("outage: the rows have the hints", page, provoking=PROVOKED):
        page.go("nodes")
        sees_row(page, hosts[1]["name"], "doubted", "host is gone")
        sees_row(page, hosts[2]["name"], "passing", "host is reachable")
        page.go(f"nodes/{hosts[0]['name']}")
        sees_row(page, "web", "doubted", "failed on its host")
        page.go("services?instances=doubted")
        sees_row(page, "web", "degraded", "2 of 3 doubted", "host is gone")
        page.go("services/web")
        sees_row(page, hosts[0]["name"], "doubted", "failed on its host")
        sees_row(page, hosts[1]["name"], "doubted", "host is gone")
        sees_row(page, hosts[2]["name"], "passing", "host is reachable")
        picture(page, "service")
        is_readable(page)
    with step("outage: an open view notices that a hint has ended", page, provoking=PROVOKED):
        Agent(hosts[0]["http"], token).put("/v1/agent/check/pass/web")
        sees_row(page, hosts[0]["name"], "passing")


def without_servers(page, servers):
    with step("outage: a page that is loaded at a sidecar misses all servers", page, provoking=PROVOKED):
        os.kill(servers[0]["process"], signal.SIGKILL)
        page.open()
        page.sees("3 of 3 missing", "overview-servers", limit=GOSSIP_LIMIT)
        sees_total(page, "Nodes", "4 doubted")
        assert "Request failed" not in page.text("overview-servers")


def everything():
    calm_at = time.monotonic() + RECOVERY
    registry = Registry()
    servers, hosts = (json.loads(os.environ[name]) for name in ("LICTOR_SERVERS", "LICTOR_HOSTS"))
    for host in hosts:
        web = {"Name": "web", "Port": 80, "Check": {"CheckID": "web", "TTL": "1h", "Status": "passing"}}
        Agent(host["http"], registry.token).put("/v1/agent/service/register", web)

    page = Page(registry.address)
    try:
        enter(page, registry.token)
        before(page, hosts, calm_at)
        without_quorum(page, servers, hosts, registry.token)
        page.base = f"http://{hosts[0]['http']}"
        enter(page, registry.token)
        without_servers(page, servers)
    finally:
        page.close()
