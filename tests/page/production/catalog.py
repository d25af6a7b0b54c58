"""The states of services and nodes, long names, and the page of an instance."""

from browser import Page
from history import is_readable
from steps import step
from traffic import ROWS

from .registry import (
    DOWN,
    FAILING,
    FULL_HOST,
    HOSTS,
    LARGE,
    RULE,
    admin,
    instance_id,
    instance_path,
)

FIRST_ROW = "virtual-rows .row"
# The texts of the matching elements that are cut off.
CUT = """return [...document.querySelectorAll(arguments[0])]
  .filter((box) => box.scrollWidth > box.clientWidth + 1 || box.scrollHeight > box.clientHeight + 1).map((box) => box.textContent)"""


def is_whole(page, selector):
    cut = page.js(CUT, selector)
    assert page.all(selector) and not cut, cut


def everything(page, registry):
    states(page)
    instances(page, registry)
    examples(registry)
    agentless(page, registry)


def states(page):
    with step("states: a service that is down is first, and differs from one failing instance", page):
        page.go("services")
        page.sees(DOWN, FIRST_ROW)
        page.sees("down", f"{FIRST_ROW} .badge")
        page.sees("1 of 60 critical", f"{FIRST_ROW}:nth-child(2)")
        is_whole(page, ".row .long, .row .tag")
        page.field("Source").send_keys("nomad")
        page.sees("200 of 201 services")
        page.click("Degraded")
        page.wait("one", ROWS, 1)
        page.go("services?instances=critical")
        page.wait("both", ROWS, 2)
        is_readable(page)
        page.go("")
        page.follow("1 down")
        page.sees("1 of 201 services")
    with step("states: a node has that of its own checks", page):
        page.go("")
        page.sees("32", ".tile[aria-label=Nodes] .passing")
        page.go("nodes")
        page.sees(FULL_HOST, FIRST_ROW)
        is_whole(page, ".row .long")
        page.click("Critical")
        page.sees("No matching nodes.")
        page.go("nodes?checks=critical")
        page.wait("the hosts of the failing instances", ROWS, 3)
        page.follow(HOSTS[FAILING % len(HOSTS)])
        page.sees("passing", ".sub .badge")
        page.fill("Name, service or output", "refused")
        page.wait("one check", "return document.querySelectorAll('.check').length === 1")


def instances(page, registry):
    failing = instance_id(LARGE, FAILING)
    with step("instances: the failing one is first, and a search finds what is shown of it", page):
        page.go(f"services/{LARGE}")
        page.sees(failing, FIRST_ROW)
        is_whole(page, ".row .long, .row code")
        page.fill("Instance, node", "/basket")
        page.sees(RULE, FIRST_ROW)
        for text in ["10.1.0.9:20039", "build:b7039", "refused"]:
            page.fill("Instance, node", text)
            page.wait(f"one row for {text}", ROWS, 1)
            page.sees(failing, FIRST_ROW)
    with step("instances: one has its own page and address", page):
        page.follow(failing)
        assert page.path == instance_path(FAILING), page.path
        page.open(page.path)
        page.title(failing)
        page.sees(RULE)
        page.sees("connection refused")
        is_whole(page, ".tag")
        is_readable(page)
    with step("instances: an address of Consul's page leads to all addresses, and to maintenance", page):
        registry.put("/v1/agent/service/register", {
            "Name": "edge",
            "Address": "2001:db8::1",
            "Ports": [{"Name": "http", "Port": 8080, "Default": True}, {"Name": "metrics", "Port": 9102}],
            "TaggedAddresses": {"wan": {"Address": "198.51.100.7", "Port": 443}},
            "Locality": {"Region": "eu-central-1", "Zone": "eu-central-1a"},
        })
        page.open("dc1/services/edge/instances/server-1/edge/health-checks")
        for text in ["Maintenance …", "[2001:db8::1]:8080", "9102", "198.51.100.7:443", "eu-central-1a"]:
            page.sees(text)
        registry.put("/v1/agent/service/deregister/edge")
        page.sees("This instance is not registered")


def examples(registry):
    page = Page(admin("printenv", "CONSUL_HTTP_ADDR").decode().strip())
    with step("examples: they follow the instances, and work with HTTPS and admin.env", page, provoking=["missing permission"]):
        page.open("services/orders-api-staging")
        page.use_token(registry.token)
        page.sees("Example queries", ".instances ~ .panel")
        dig, curl = (code.text for code in page.all(".line code"))
        assert "https://" in curl and registry.token not in curl, curl
        for command in (dig, curl):
            assert b"20001" in admin("sh", "-c", command), command
    page.close()


def agentless(page, registry):
    def registered():
        return [row["ServiceID"] for row in registry.get("/v1/catalog/service/shop?consistent")]

    with step("agentless: one instance is removed, at its page or in the list", page):
        for number in (1, 2, 3):
            registry.register("_agentless", {"Service": "shop", "ID": f"shop-{number}", "Address": f"192.0.2.{number}"}, Address="0.0.0.0")
        page.go("services/shop/instance?node=_agentless&id=shop-1")
        for name in ("shop-1", "shop-2"):
            page.click(f"Remove {name}")
            page.click("Remove")
            page.title("shop")
            page.no_dialog()
            page.misses(name)
        assert registered() == ["shop-3"]
        is_readable(page)
    with step("agentless: the node is explained, and its removal asks for its name", page, provoking=["missing node"]):
        page.follow("_agentless")
        page.sees("This node is not a host.")
        page.click("Remove all …")
        page.click("Remove all")
        page.sees("does not match", "dialog")
        assert registered() == ["shop-3"]
        page.fill("Type the node", "_agentless\n")
        page.title("Nodes")
        assert registered() == []
