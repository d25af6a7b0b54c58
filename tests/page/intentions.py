"""The list of intentions, which the page offers only while the service mesh is on."""

import os

import large
import readable
from agent import Agent
from browser import Page
from hostile import SCRIPTS, is_text
from steps import step

VIEWS = "return [...document.querySelectorAll('nav a')].map((link) => link.innerText)"
# Whether the table has exactly these rows, with the text of each cell.
ROWS = """const rows = [...document.querySelectorAll('.intentions virtual-rows .row')];
return JSON.stringify(rows.map((row) => [...row.children].map((cell) => cell.innerText.replace(/^[✓✕]\\s*/, '')))) === JSON.stringify(arguments[0])"""
MESH_REQUESTS = "return performance.getEntriesByType('resource').map((each) => each.name).filter((name) => name.includes('/connect/'))"


def absent(page):
    with step("intentions: without the mesh there is no view, and no request", page):
        page.open("intentions")
        page.title("Page not found")
        assert "Intentions" not in page.js(VIEWS)
        assert not page.js(MESH_REQUESTS)


def everything():
    """The cluster has the mesh, and denies by default."""
    token = os.environ["LICTOR_TOKEN"]
    server = Agent(os.environ["LICTOR_SERVER"], token)
    page = Page(os.environ["LICTOR_SIDECAR"])
    try:
        listed(page, server, token)
    finally:
        page.close()


def listed(page, server, token):
    def intend(source, **fields):
        server.put(f"/v1/connect/intentions/exact?source={source}&destination=db", fields)

    web = ["web", "db", "allow", "9", SCRIPTS[0]]
    others = ["All services (*)", "db", "deny", "8", ""]
    with step("intentions: a link to the empty view", page, provoking=["missing permission"]):
        page.open()
        page.use_token(token)
        page.open("intentions")
        page.title("Intentions")
        page.sees("No intentions")
        assert "Intentions" in page.js(VIEWS)
    with step("intentions: new ones appear by precedence, with their descriptions as text", page):
        intend("*", Action="deny")
        intend("web", Action="allow", Description=SCRIPTS[0])
        page.wait("both intentions", ROWS, [web, others])
        is_text(page)
    readable.view(page, "intentions", "intentions", "Intentions", "All services")
    with step("intentions: a search, and a deletion", page):
        page.fill("Service, action or description", "deny")
        page.wait("the denial", ROWS, [others])
        server.delete("/v1/connect/intentions/exact?source=*&destination=db")
        page.sees("No matching intentions")
    large.weight(page)
