"""everything.py PART [PIECE ...]: tests the page of real agents in a real browser.

PART is `open` (without access control), `guarded` (with it), `large` (1,000 services), `far` (another datacenter),
`leader` (three servers), `traffic` (drains and lookups, with access control), `production`, `names` or `outage` (on a cluster from `init`),
or `mesh` (intentions, with access control).

Environment variables: LICTOR_SERVER and LICTOR_SIDECAR are the agents' addresses (host:port),
LICTOR_NODE is the sidecar's name, and LICTOR_TOKEN a management token. For `far`, LICTOR_SERVER is in the other
datacenter, and LICTOR_FAR is its process ID. For `leader`, LICTOR_SERVERS lists all servers as JSON, and LICTOR_PROCESS
is the sidecar's process ID. LICTOR_PAGE_PATH is the path of the page if it is not /ui/. LICTOR_PAGE_PICTURES is a
directory for screenshots of failures. After `init`, LICTOR_ADMIN is the path of admin.env, and LICTOR_PROGRAM that of lictor.
For `outage`, LICTOR_SERVERS and LICTOR_HOSTS list the servers and the sidecars as JSON.
"""

import json
import os
import sys

import datacenters
import edits
import history
import hostile
import intentions
import kept_fields
import large
import leader
import live
import odd_names
import outage
import production
import readable
import secrecy
import traffic
from agent import Agent
from browser import Page
from fixture import Fixture
from steps import step, verdict


def walk(page, fixture, is_guarded, where):
    # At the sidecar each view is loaded as a new page, as from a
    # shared link; at the server the test navigates between views.
    show = page.open if where == "sidecar" else page.go
    page.open()
    for name, path, title, text in fixture.views(is_guarded):
        with step(f"view: {name}, at the {where}", page):
            show(path)
            page.title(title)
            page.sees(text)


def agents(token=""):
    return (Agent(os.environ[name], token) for name in ("LICTOR_SERVER", "LICTOR_SIDECAR"))


def pages():
    """A browser with the page of each agent."""
    for where in ("server", "sidecar"):
        page = Page(os.environ.get(f"LICTOR_{where.upper()}_PAGE") or os.environ[f"LICTOR_{where.upper()}"])
        try:
            yield where, page
        finally:
            page.close()


def small(is_guarded, wanted):
    token = os.environ["LICTOR_TOKEN"] if is_guarded else ""
    server, sidecar = agents(token)
    fixture = Fixture(server, sidecar, os.environ["LICTOR_NODE"], is_guarded)
    for where, page in pages():
        if token:
            with step(f"a token is entered, at the {where}", page, provoking=["missing permission"]):
                page.open()
                page.use_token(token)
        walk(page, fixture, is_guarded, where)
        if where == "server":
            continue
        with step("view: the findings of the doctor", page):
            page.go("")
            page.wait("a finding", "const found = [...document.querySelectorAll('overview-findings summary')].find((each) => each.innerText.includes('Servers take no backups')); found.click(); return true")
            page.sees("Add backup {", "overview-findings")
        if not is_guarded:
            with step("view: the link to a service's external dashboard", page):
                page.go("services/web")
                assert page.link("Dashboard of this service").get_attribute("href") == "https://example.com/d?service=web&dc=dc1"
        pieces = {
            # Checks that do not depend on access control run only once.
            "readable": lambda: readable.views(page, fixture) if is_guarded else readable.view(page, "access: it is off", "access", "Access", "Access control is disabled"),
            "keyboard": lambda: is_guarded or readable.keyboard(page),
            "weight": lambda: is_guarded or large.weight(page),
            "intentions": lambda: intentions.absent(page),
            "live": lambda: live.all_views(page, server, fixture, is_guarded),
            "edits": lambda: edits.all_edits(page, sidecar, fixture, is_guarded),
            "kept": lambda: is_guarded and kept_fields.all_editors(page, sidecar),
            "history": lambda: history.all_views(page, server, fixture, is_guarded),
            "hostile": lambda: is_guarded and hostile.all_views(page, server, sidecar, fixture, is_guarded),
            "secrecy": lambda: is_guarded and secrecy.all_views(page, server, fixture, os.environ["LICTOR_SIDECAR"]),
        }
        for name, piece in pieces.items():
            if not wanted or name in wanted:
                piece()


def big():
    server, sidecar = agents()
    with step("large: 10,000 instances are registered"):
        large.fill(server)
    for where, page in pages():
        large.everything(page, sidecar if where == "server" else server, where)


def at_sidecar(look):
    _, sidecar = agents()
    page = Page(os.environ.get("LICTOR_SIDECAR_PAGE") or os.environ["LICTOR_SIDECAR"])
    try:
        look(page, sidecar)
    finally:
        page.close()


def far():
    server, _ = agents()
    at_sidecar(lambda page, sidecar: datacenters.everything(page, sidecar, server, int(os.environ["LICTOR_FAR"])))


def leading():
    at_sidecar(lambda page, sidecar: leader.everything(page, sidecar, json.loads(os.environ["LICTOR_SERVERS"]), int(os.environ["LICTOR_PROCESS"])))


def steering():
    server, sidecar = agents(os.environ["LICTOR_TOKEN"])
    at_sidecar(lambda page, _: traffic.everything(page, server, sidecar, os.environ["LICTOR_NODE"]))


if __name__ == "__main__":
    {"open": lambda: small(False, sys.argv[2:]), "guarded": lambda: small(True, sys.argv[2:]), "large": big, "far": far, "leader": leading, "traffic": steering,
     "production": production.everything, "names": odd_names.everything, "outage": outage.everything, "mesh": intentions.everything}[sys.argv[1]]()
    sys.exit(verdict())
