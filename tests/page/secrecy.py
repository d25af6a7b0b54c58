"""The page stores and shows secrets only on request. The token is stored only in the tab's session storage."""

import uuid

from agent import Agent
from browser import PATH
from steps import step

KEPT = """return Promise.all([indexedDB.databases(), caches.keys().catch(() => [])]).then(([databases, stored]) => ({
  local: Object.entries(localStorage), cookie: document.cookie, session: Object.entries(sessionStorage), databases: databases.length, stored: stored.length,
  state: JSON.stringify(history.state), name: window.name, html: document.documentElement.outerHTML,
  fields: [...document.querySelectorAll('input, textarea')].map((each) => each.value).join(' '), asked: performance.getEntriesByType('resource').map((each) => each.name).join(' ') }))"""


def addresses(page):
    """All URLs in the tab's history."""
    return " ".join(f"{entry['url']} {entry['title']}" for entry in page.cdp("Page.getNavigationHistory")["entries"])


def keeps_nothing(page, secrets):
    """Checks that no secret is stored in a forbidden place."""
    kept = page.js(KEPT)
    assert [name for name, _ in kept["local"] if name != "lictor-theme"] == [], kept["local"]
    assert kept["cookie"] == "" and not kept["databases"] and not kept["stored"] and kept["state"] == "null" and kept["name"] == "", {**kept, "html": ""}
    assert [name for name, _ in kept["session"] if name != "lictor-token"] == [], [name for name, _ in kept["session"]]
    for place in ["local", "html", "fields", "asked"]:
        for secret in secrets:
            assert secret not in str(kept[place]), f"a secret is in {place}"
    history = addresses(page)
    assert not [secret for secret in secrets if secret in history], "a secret is in an address"


def all_views(page, agent, fixture, address):
    own = agent.token
    hidden = str(uuid.uuid4())
    query = agent.query({"Name": "with-token", "Service": {"Service": "web"}, "Token": own})
    secrets = [own, fixture.secret, hidden]
    agent.put("/v1/acl/token", {"SecretID": hidden, "Description": "hidden", "Policies": [{"Name": "readers"}]})
    with step("secrecy: no view shows or stores a secret", page):
        for _, path, _, _ in fixture.views(True):
            page.go(path)
            keeps_nothing(page, secrets)
        page.go(f"queries/{query}")
        page.click("JSON")
        page.sees('"Token"')
        keeps_nothing(page, secrets)
        page.button("Switch theme", "header").click()
        keeps_nothing(page, secrets)
        assert page.js("return Object.keys(localStorage)") == ["lictor-theme"]
        page.js("localStorage.clear()")
    with step("secrecy: a secret is shown on request and then hidden", page):
        page.go(f"access/tokens/{fixture.token}")
        page.click("Show secret")
        page.sees(fixture.secret)
        page.click("Hide secret")
        keeps_nothing(page, secrets)
        page.click("Show secret")
        page.sees(fixture.secret)
        page.js("document.querySelector('nav a').click()")
        page.title("Overview")
        keeps_nothing(page, secrets)
        page.js("history.back()")
        page.sees("Show secret")
        keeps_nothing(page, secrets)
    with step("secrecy: the secret of a new token is shown once", page):
        page.go("access/tokens")
        page.click("New token …")
        page.fill("Description", "once")
        page.click("Create")
        page.sees("Secret of the new token", "dialog")
        new = page.text("dialog code")
        uuid.UUID(new)
        page.click("Done")
        page.title("once")
        keeps_nothing(page, [*secrets, new])
    with step("secrecy: a secret in the search field does not appear in URLs", page):
        page.go("access/tokens")
        page.field("Search").send_keys(fixture.secret)
        page.sees("No matches.")
        assert fixture.secret[:8] not in addresses(page)
        page.js("const box = document.querySelector('main .search'); box.value = ''; box.dispatchEvent(new Event('input'))")
        keeps_nothing(page, secrets)
    with step("secrecy: another tab does not have the token", page, provoking=["missing permission"]):
        first = page.driver.current_window_handle
        page.driver.switch_to.new_window("tab")
        page.driver.get(f"{page.base}{PATH}access")
        page.sees("requires a token")
        assert page.js("return sessionStorage.length") == 0
        page.driver.close()
        page.driver.switch_to.window(first)
    with step("secrecy: read access to ACLs does not reveal secrets", page, provoking=["missing permission"]):
        reader = agent.put("/v1/acl/token", {"Description": "reader", "Policies": [{"ID": agent.put("/v1/acl/policy", {"Name": "acl-read", "Rules": 'acl = "read"'})["ID"]}]})["SecretID"]
        page.go("access/tokens")
        page.button("Token ✓", "header").click()
        page.fill("Secret ID", reader)
        page.click("Change")
        page.no_dialog()
        page.sees("dashboards")
        keeps_nothing(page, [*secrets, reader])
        page.go(f"access/tokens/{fixture.token}")
        page.sees("Read-only")
        page.misses("Show secret")
        keeps_nothing(page, [*secrets, reader])
        page.go("kv")
        page.sees("that this token may see")
    with step("secrecy: removing the token also removes the data that it gave access to", page, provoking=["missing permission"]):
        page.go("access/tokens")
        page.sees("dashboards")
        page.button("Token ✓", "header").click()
        # No response reaches the page until its data is gone.
        page.js("const own = fetch, gate = new Promise((open) => { window.answer = open; }); window.fetch = (...all) => gate.then(() => own(...all))")
        page.click("Change")
        page.no_dialog()
        shown = page.text("body")
        page.js("window.answer()")
        assert "dashboards" not in shown
        page.sees("This view requires a token")
        assert page.js("return sessionStorage.length") == 0
        keeps_nothing(page, [*secrets, reader])
    with step("secrecy: without a token, no view shows data", page, provoking=["missing permission", "missing key", "missing node", "missing query"]):
        for name, path, _, text in fixture.views(True):
            page.go(path)
            shown = page.text()
            for secret in ["web-1", "leader-election", "dashboards", "readers", "db.service.consul", "billing", "192.0.2."]:
                assert secret not in shown, f"{name} shows {secret}"
    with step("secrecy: an unknown secret is rejected with a message", page, provoking=["unknown secret"]):
        page.go("services")
        page.button("Token", "header").click()
        page.field("Secret ID").send_keys(str(uuid.uuid4()))
        page.click("Use")
        page.sees("does not know this token", "dialog")
    assert Agent(address).get("/v1/kv/?keys") in (None, []), "the default policy denies"
