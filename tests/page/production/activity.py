"""The drains of all services, the timeline, and top."""

import os

from edits import until
from history import is_readable
from hostile import SCRIPTS, is_text
from steps import step
from traffic import REPORT_LIMIT

from .registry import DOWN, FULL_HOST, LARGE, instance_path

EVENTS = "return document.querySelectorAll('.events > li').length === arguments[0]"


def everything(page, registry):
    drains(page, registry)
    timeline(page, registry)
    with step("top: a client that writes is listed by host, token and prefix", page):
        def is_listed():
            registry.sidecar.put("/v1/kv/jobs/heartbeat", b"alive")
            return "jobs/" in page.text()

        page.go("top")
        until(page, "its prefix", is_listed, limit=REPORT_LIMIT)
        page.link(os.environ["LICTOR_NODE"])
        page.link(registry.get("/v1/acl/token/self")["Description"])
        is_readable(page)


def drains(page, registry):
    with step("drains: those of all services are listed, searched and ended", page):
        page.go(instance_path(1))
        page.click("Drain …")
        page.fill("Reason", "Kernel update\n")
        page.sees("out of traffic", ".drains")
        page.go("drains")
        page.sees("1 drain")
        registry.put(f"/v1/lictor/drains/{DOWN}?reason=migration&force")
        page.sees("2 drains")
        is_readable(page)
        page.fill("Service, node", "migration")
        page.misses(LARGE)
        page.click("End drain")
        page.sees("now 2 instances", "dialog")
        assert "narrower" not in page.text("dialog")
        page.click("End drain")
        page.sees("No matching drains.")
        assert [drain["Service"] for drain in registry.get("/v1/lictor/drains/")] == [LARGE]


def timeline(page, registry):
    with step("timeline: it has pages and filters, and follows changes", page):
        page.go("timeline?kind=maintenance")
        page.sees("Kernel update")
        page.go("timeline")
        page.follow("Older events")
        page.link("Newest events")
        assert "Kernel update" not in page.text()
        page.fill("Service", DOWN + "\n")
        page.field("Kind").send_keys("R")
        page.wait("its two registrations", EVENTS, 2)
        assert page.path == f"timeline?service={DOWN}&kind=service", page.path

        page.go("timeline?since=15m")
        page.fill("Node", FULL_HOST + "\n")
        registry.register(FULL_HOST, checks=[{"Name": "Memory", "Status": "critical", "Output": SCRIPTS[0]}], SkipNodeUpdate=True)
        page.sees(SCRIPTS[0])
        assert LARGE not in page.text()
        is_text(page)
        is_readable(page)
