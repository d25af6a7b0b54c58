"""Each view shows changes by other clients within a second, without user interaction."""

import time

from agent import escaped
from fixture import login
from steps import figure, step

# Longest time until a change is visible, in seconds, and the
# number of attempts, because other programs use the machine too.
LIMIT = 1.0
TRIES = 3

CONTAINS = "return document.querySelector('main').innerText.includes(arguments[0])"


# Sets the visibility of the tab that the page's scripts see.
SHOW = "Object.defineProperty(document, 'hidden', { value: arguments[0], configurable: true }); document.dispatchEvent(new Event('visibilitychange'))"
# Records the URLs of the page's requests in `asked`.
NOTING = "window.plainly ??= window.fetch; window.asked = []; window.fetch = (...given) => { asked.push(String(given[0])); return plainly.apply(window, given); }"
# Whether the row exists and shows a recent change.
SINCE = "return [...document.querySelectorAll('{}')].some((row) => row.innerText.includes(arguments[0]) && /changed (just now|\\d+ s ago)/.test(row.querySelector('time')?.innerText))"


def hidden(page, agent):
    with step("live: a hidden tab sends no requests and updates when visible", page):
        for path in ["", "numbers", "kv"]:
            page.go(path)
            page.js(NOTING)
            page.js(SHOW, True)
            page.js("asked.length = 0")
            page.driver.execute_async_script("setTimeout(arguments[0], 2500)")
            asked = page.js("return asked")
            assert not asked, (path, asked)
            agent.put(f"/v1/kv/seen-{path}", b"")
            page.js(SHOW, False)
            page.wait("it asks again", "return asked.length > 0")
        page.sees("seen-kv")


def seeing(page, took, kind="live"):
    """Runs a step: opens a view, makes a change, and waits until it is visible. Adds the delay to `took`."""
    def see(name, path, change, script=CONTAINS):
        with step(f"{kind}: {name}", page):
            page.go(path)
            for attempt in range(1, TRIES + 1):
                text = change(attempt)
                changed = time.monotonic()
                try:
                    page.wait(f"“{text}”", script, text, limit=LIMIT if attempt == TRIES else LIMIT - 0.02)
                except AssertionError:
                    if attempt == TRIES:
                        raise
                    continue
                took.append((time.monotonic() - changed, name))
                return
    return see


def told(took, what):
    if took:
        figure(f"{what}, s", f"worst {max(took)[0]:.2f} ({max(took)[1]}), median {sorted(took)[len(took) // 2][0]:.2f}")


def all_views(page, agent, fixture, is_guarded):
    """`agent` is not the one that serves the page."""
    took = []
    see = seeing(page, took)

    def status(node, name, service=""):
        def change(attempt):
            check = {"CheckID": f"live {name}", "Name": f"live {name} {attempt}", "Status": "critical", "ServiceID": service, "Output": f"out {attempt}"}
            agent.register(node, checks=[check], SkipNodeUpdate=True)
            return f"live {name} {attempt}"
        return change

    def named(service, number, node="host-04"):
        agent.register(node, {"Service": service, "ID": f"{service}-{number}", "Port": 1}, SkipNodeUpdate=True)
        return f"{service}-{number}"

    def key(name):
        def change(attempt):
            agent.put(f"/v1/kv/{escaped(name.format(attempt))}", f"value {attempt}".encode())
            return name.format(attempt).rsplit("/", 1)[-1]
        return change

    def value(attempt):
        agent.put("/v1/kv/greeting", f"hello {attempt}".encode())
        return f"hello {attempt}"

    def session(attempt):
        agent.session(Name=f"live session {attempt}")
        return f"live session {attempt}"

    def query(attempt):
        agent.query({"Name": f"live-query-{attempt}", "Service": {"Service": "web"}})
        return f"live-query-{attempt}"

    def ttl(attempt):
        agent.put(f"/v1/query/{fixture.query}", {"Name": "web-near", "Service": {"Service": "web", "OnlyPassing": True}, "DNS": {"TTL": f"{50 + attempt}s"}})
        return f"{50 + attempt}s"

    see("overview: a check is critical", "", status("host-01", "overview"), SINCE.format("overview-critical li"))
    see("overview: what just changed", "", lambda n: named("feed", n), "return document.querySelector('overview-feed').innerText.includes(arguments[0])")
    see("services: one more", "services", lambda n: named(f"live{n}", n).rsplit("-", 1)[0])
    see("a service: one more instance", "services/web", lambda n: named("web", 70 + n))
    see("nodes: one more", "nodes", lambda n: agent.register(f"live-node-{n}") or f"live-node-{n}")
    see("a node: a check fails", "nodes/host-02", status("host-02", "other"), SINCE.format(".check"))
    see("keys: one more", "kv", key("live-key-{}"))
    see("a folder: one more", "kv?prefix=app/config/", key("app/config/live-{}"))
    see("a key: another value", "kv?key=greeting", value, "return document.querySelector('kv-editor textarea')?.value === arguments[0]")
    see("sessions: one more", "sessions", session)
    doomed = agent.session(Name="doomed")
    see("a session: it ends", f"sessions/{doomed}", lambda _: agent.put(f"/v1/session/destroy/{doomed}") and "This session has ended")
    see("queries: one more", "queries", query)
    see("a query: another TTL", f"queries/{fixture.query}", ttl)

    def writes(attempt):
        for number in range(20):
            agent.put("/v1/kv/greeting", f"hello {attempt} {number}".encode())
        return page.text(".plots")
    see("numbers: they are read again", "numbers", writes, "return document.querySelector('.plots').innerText !== arguments[0]")
    hidden(page, agent)
    numbers = took.pop() if took and took[-1][1].startswith("numbers") else None
    if is_guarded:
        guarded(page, see, agent, fixture)
    told(took, "a change elsewhere is seen")
    if numbers:
        figure("numbers are renewed, s", f"{numbers[0]:.2f}")


def guarded(page, see, agent, fixture):
    def policy(attempt):
        agent.put("/v1/acl/policy", {"Name": f"live-policy-{attempt}", "Rules": ""})
        return f"live-policy-{attempt}"

    def rules(attempt):
        agent.put(f"/v1/acl/policy/{fixture.policy}", {"Name": "readers", "Rules": f'key_prefix "live{attempt}/" {{ policy = "read" }}'})
        return f"live{attempt}/"

    def role(attempt):
        agent.put("/v1/acl/role", {"Name": f"live-role-{attempt}", "Policies": [{"Name": "readers"}]})
        return f"live-role-{attempt}"

    def described(attempt):
        agent.put(f"/v1/acl/role/{fixture.role}", {"Name": "operators", "Description": f"live role {attempt}", "Policies": [{"Name": "readers"}]})
        return f"live role {attempt}"

    def token(attempt):
        agent.put("/v1/acl/token", {"Description": f"live token {attempt}"})
        return f"live token {attempt}"

    def renamed(attempt):
        agent.put(f"/v1/acl/token/{fixture.token}", {"AccessorID": fixture.token, "Description": f"dashboards {attempt}", "Policies": [{"Name": "readers"}], "Roles": [{"Name": "operators"}]})
        return f"dashboards {attempt}"

    see("policies: one more", "access/policies", policy)
    see("a policy: other rules", f"access/policies/{fixture.policy}", rules)
    see("roles: one more", "access/roles", role)
    see("a role: another description", f"access/roles/{fixture.role}", described)
    see("tokens: one more", "access/tokens", token)
    see("a token: another description", f"access/tokens/{fixture.token}", renamed)
    count = len(agent.get("/v1/acl/tokens"))
    see("access: one more token", "access", lambda n: token(9 + n) and str(count + n))
    with step("live: an auth method and a binding rule, which sidecars do not copy", page):
        page.go("access/auth-methods")
        page.title("Auth methods")
        login(agent, "live-method")
        page.sees("live-method")
        page.go("access/auth-methods/live-method")
        page.sees("value.name != mallory")
        agent.put("/v1/acl/binding-rule", {"AuthMethod": "live-method", "BindType": "service", "BindName": "live-rule"})
        page.sees("live-rule")
