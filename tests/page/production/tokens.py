"""The page asks for a token, verifies it, and offers only what it may do."""

from history import is_readable
from steps import step
from traffic import change_token

from .registry import DOWN, HOSTS, LARGE, instance_path

ANONYMOUS = "/v1/acl/token/00000000-0000-0000-0000-000000000002"
READER = 'acl = "read"\n' + "".join(f'{kind}_prefix "" {{ policy = "read" }}\n' for kind in ["service", "node", "key", "session", "query"])
TEAM = READER + """service_prefix "orders-" { policy = "write" }
key_prefix "config/staging/" { policy = "write" }
key_prefix "config/staging/invoices/" { policy = "read" }"""
# Whether these are the buttons that write. Most of them end with an ellipsis, because they open a dialog.
OFFERS = """const texts = [...document.querySelectorAll('main button')].map((button) => button.innerText);
return [...new Set(texts.filter((text) => /…$|^End |secret$/.test(text)))].join() === arguments[0].join()"""


def everything(page, registry):
    reader = registry.new_token("reader", READER)
    team = registry.new_token("orders", TEAM)
    with step("token: without one, the overview asks and claims nothing", page, provoking=["missing permission"]):
        page.open()
        page.sees("This cluster requires a token.")
        page.sees("Unknown", "overview-critical")
        assert "Live" not in page.text("header") and "0" not in page.text("overview-tiles")
        is_readable(page)
    with step("token: none is asked for if the anonymous one reads the catalog", page, provoking=["missing permission"]):
        registry.put(ANONYMOUS, {"Policies": [{"Name": "reader"}]})
        page.open(f"services/{LARGE}")
        page.sees("Read-only")
        assert not page.all(".login")
        registry.put(ANONYMOUS, {})
        page.open()
    with step("token: only a valid one is kept", page, provoking=["unknown secret"]):
        page.click("Enter a token …")
        for secret, message in [("“quoted”", "characters"), (reader["AccessorID"], "does not know this token")]:
            page.fill("Secret ID", secret + "\n")
            page.sees(message, "dialog [role=alert]")
            assert page.js("return sessionStorage.length") == 0
        page.fill("Secret ID", reader["SecretID"] + "\n")
        page.sees("3 checks", "overview-critical")
        page.misses("This cluster requires a token.")
    offers(page, registry, reader, team)
    with step("token: one that is deleted meanwhile is reported", page, provoking=["unknown secret"]):
        registry.delete(f"/v1/acl/token/{team['AccessorID']}")
        page.sees("Your token is no longer valid.")
        page.button("Token ✕", "header").click()
        page.fill("Secret ID", registry.token + "\n")
        page.sees("Live", "header .freshness")


def offers(page, registry, reader, team):
    with step("token: a reader is offered no write", page, provoking=["missing permission"]):
        session = registry.session(Name="election")
        query = registry.query({"Name": "orders", "Service": {"Service": LARGE}})
        for path in [
            f"services/{LARGE}", instance_path(0), f"nodes/{HOSTS[0]}", "sessions", f"sessions/{session}", "queries", f"queries/{query}",
            "access/tokens", f"access/tokens/{reader['AccessorID']}", "kv?prefix=config/", "kv?key=config/staging/orders/api.json",
        ]:
            page.go(path)
            page.sees("Read-only")
            page.wait(f"no write at {path}", OFFERS, [])
        assert page.field("Value of ").get_property("readOnly")
    with step("token: a team is offered the writes to its own names", page):
        change_token(page, team["SecretID"])
        for path, expected in [
            (page.path, ["Upload …", "Delete …", "Save …"]),
            (f"services/{LARGE}", ["Drain …"]),
            ("kv", ["Import …", "New key …"]),
            ("kv?prefix=config/staging/", ["Import …", "New key …"]),
            ("kv?prefix=config/staging/orders/", ["Import …", "Restore …", "Delete all …", "New key …"]),
        ]:
            page.go(path)
            page.wait(f"{expected} at {path}", OFFERS, expected)
        page.go(f"services/{DOWN}")
        page.sees("Read-only: no service:write")
