"""A name is data in every URL: each action of the page changes its own object and no other, whatever the name is."""

import base64
import contextlib
import json
import os
import pathlib
import tempfile
from urllib.parse import urlencode

from agent import escaped
from browser import Page
from edits import save, type_value
from fixture import login
from production.keys import preview
from production.registry import Registry, admin
from steps import step

# Names that a path would lose, and the names that they would become.
ODD = ["/a", "a//b", "a/./b", "x/../a", ".", ".."]
BYSTANDERS = ["a", "a/b"]
# A path keeps this name, if it is escaped exactly once.
UNUSUAL = "a/b?c#d/%2F/%2e%2e/\\..\\ +&/self/clone/execute"
REFUSAL = "The page cannot request"

# The lists of the API, and the field that names a row.
LISTS = {
    "key": ("kv/?recurse&", "Key"),
    "session": ("session/list?", "Name"),
    "query": ("query?", "Name"),
    "drain": ("lictor/drains/?", "ID"),
    "token": ("acl/tokens?", "Description"),
    "policy": ("acl/policies?", "Name"),
    "role": ("acl/roles?", "Name"),
    "method": ("acl/auth-methods?", "Name"),
    "rule": ("acl/binding-rules?", "AuthMethod"),
}

# Reports a request that a proxy would normalize, or that would follow a redirect. With `window.detour`, a doubled slash
# makes the agent redirect the requests for keys.
WATCH_REQUESTS = r"""{
  const real = window.fetch;
  window.fetch = (url, options) => {
    const path = decodeURIComponent(new URL(url, location.origin).pathname);
    if (/\/\/|\/\.\.?(\/|$)/.test(path) || options.redirect !== 'manual') witness.errors.push(`unsafe request: ${path}`);
    return real(window.detour ? String(url).replace('/v1/kv/', '//v1/kv/') : url, options);
  };
}"""


def everything():
    registry = Registry()
    page = Page(registry.address)
    try:
        page.cdp("Page.addScriptToEvaluateOnNewDocument", source=WATCH_REQUESTS)
        with step("names: a token is entered", page, provoking=["missing permission"]):
            page.open()
            page.use_token(registry.token)
        for subject in (keys, folders, imports, redirects, services, instances, nodes, queries, access):
            subject(page, registry)
    finally:
        page.close()


def dump(registry):
    """All objects of the registry, by kind and name."""
    found = {}

    def add(kind, name, row):
        found.setdefault((kind, name), []).append(row)

    for kind, (path, field) in LISTS.items():
        for row in registry.get(f"/v1/{path}consistent") or []:
            add(kind, row[field], row)
    for node in registry.get("/v1/internal/ui/nodes?consistent"):
        for row in node.pop("Services") or []:
            add("instance", row["ID"], row)
        for row in node.pop("Checks") or []:
            add("check", row["CheckID"], row)
        add("node", node["Node"], node)
    return found


@contextlib.contextmanager
def changing(registry, **names):
    """Checks that exactly these objects are created, changed or deleted. The block must wait for its writes."""
    before = dump(registry)
    yield
    after = dump(registry)
    changed = {name for name in before | after if before.get(name) != after.get(name)}
    wanted = {(kind, name) for kind, listed in names.items() for name in listed}
    assert changed == wanted, f"also changed: {changed - wanted}; not changed: {wanted - changed}"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def store(registry, names, value="stored"):
    registry.put("/v1/txn", [{"KV": {"Verb": "set", "Key": name, "Value": encoded(value)}} for name in names])


def press(page, *buttons):
    for text in buttons:
        page.click(text)


def told(page, text):
    """Waits for a message, and removes it so that the next action cannot be mistaken for done."""
    page.sees(text, "#told")
    page.js("document.getElementById('told').replaceChildren()")


def is_refused(page, name):
    page.sees(f"{REFUSAL} “{name}”")
    offered = page.js("return [...document.querySelectorAll('main button')].map((each) => each.innerText)")
    assert set(offered) <= {"Copy"}, offered


def open_from_list(page, view, name):
    page.go(f"{view}?filter={escaped(name)}")
    page.follow(name)
    page.title(name)


def run_suggested(page, start):
    """Runs the command that the page shows, in a shell."""
    command = next(each.text for each in page.all("main code") if each.text.startswith(start))
    return admin("sh", "-c", command.replace("lictor", '"$0"', 1), os.environ["LICTOR_PROGRAM"]).decode()


def keys(page, registry):
    store(registry, ODD + BYSTANDERS)
    with step("names: an odd key or folder has no actions", page), changing(registry):
        for name in ODD:
            page.go(f"kv?key={escaped(name)}")
            is_refused(page, name)
        for name in ["/", "a//", "a/./", "x/../", ".."]:
            page.go(f"kv?prefix={escaped(name)}&deleted=1&in=values")
            is_refused(page, name)
    with step("names: the suggested commands reach exactly that key or folder", page):
        for name in ["/a", "-it's//$HOME *"]:
            store(registry, [name], "odd")
            page.go(f"kv?key={escaped(name)}")
            assert run_suggested(page, "lictor kv get") == "odd\n"
            with changing(registry, key=[name]):
                run_suggested(page, "lictor kv delete")
        store(registry, ["/a"])
        for prefix, name in [("/", "/a"), ("a//", "a//b")]:
            page.go(f"kv?prefix={prefix}")
            assert [row["key"] for row in json.loads(run_suggested(page, "lictor kv export"))] == [name]
            with changing(registry, key=[name]):
                run_suggested(page, "lictor kv delete")
    with step("names: an unusual key is created, saved, restored, replaced and deleted", page, provoking=["missing key"]):
        with changing(registry, key=[UNUSUAL]):
            page.go("kv")
            page.click("New key …")
            page.fill("Key", UNUSUAL + "\n")
            type_value(page, "one")
            page.click("Create")
            told(page, "Saved.")
            page.sees("Created", "kv-versions")
        with changing(registry, key=[UNUSUAL]):
            type_value(page, "two")
            save(page)
            told(page, "Saved.")
            page.sees("Changed", "kv-versions")
        with changing(registry, key=[UNUSUAL]):
            press(page, "Restore …", "Restore")
            told(page, "Restored.")
            page.sees("restored", "kv-versions")
        with changing(registry, key=[UNUSUAL]), tempfile.NamedTemporaryFile() as file:
            pathlib.Path(file.name).write_bytes(bytes(range(256)))
            # The test cannot use the browser's file dialog.
            page.js("HTMLInputElement.prototype.click = function () { document.body.append(this); }")
            page.js("scrollTo(0, 0)")
            page.click("Upload …")
            page.all("body > input")[0].send_keys(file.name)
            page.click("Replace")
            told(page, "Saved.")
            page.sees("Binary value")
        with changing(registry, key=[UNUSUAL]):
            press(page, "Delete …", "Delete")
            told(page, "Deleted.")


def folders(page, registry):
    with step("names: an unusual folder is deleted and restored with its odd keys", page, provoking=["missing key"]):
        names = [f"{UNUSUAL}/{name}" for name in ODD]
        store(registry, [UNUSUAL, *names])
        page.go(f"kv?prefix={escaped(UNUSUAL)}/")
        with changing(registry, key=names):
            page.click("Delete all …")
            page.fill("Type the prefix to confirm", UNUSUAL + "/\n")
            told(page, "Deleted")
            page.sees("No keys with this prefix")
        with changing(registry, key=names):
            press(page, "Restore …", "Preview", "Restore", "Done")


def imports(page, registry):
    token = encoded(json.dumps({"Description": "forged", "Policies": [{"Name": "global-management"}]}))
    flags = 2**64 - 1

    def choose(names, prefix=""):
        file.write_text(json.dumps([{"key": name, "flags": flags, "value": token} for name in names]))
        page.go("kv")
        page.click("Import …")
        page.fill("Prefix", prefix)
        preview(page, file)

    with tempfile.TemporaryDirectory() as directory:
        file = pathlib.Path(directory) / "keys.json"
        for names, prefix in [([*ODD, UNUSUAL, "app/limit", "app/../../acl/token"], ""), (["token"], "../acl/")]:
            with step(f"names: an import below “{prefix}” writes exactly its keys", page, provoking=["missing key"]):
                written = [prefix + name for name in names]
                with changing(registry, key=written):
                    choose(names, prefix)
                    press(page, "Import", "Done")
                rows = [row for row in registry.get("/v1/kv/?recurse") if row["Key"] in written]
                assert all((row["Flags"], row["Value"]) == (flags, token) for row in rows), rows
        with step("names: an import keeps an odd key that has changed since the preview", page, provoking=["failed transaction"]):
            choose(["late//key"])
            page.sees("1 to create", "dialog")
            store(registry, ["late//key"])
            with changing(registry):
                page.click("Import")
                page.sees("late//key: it has changed since the preview", "dialog")
                page.click("Done")
        with step("names: an import refuses keys that it cannot keep apart", page), changing(registry):
            for name, message in [("", "has no key"), ("\ud800", "not valid Unicode"), ("/a", "would become copy/a")]:
                choose(["a", name], "copy/")
                page.sees(message, "dialog")
                page.click("Cancel")


def redirects(page, registry):
    with step("names: a redirect is reported, and not followed", page), changing(registry):
        page.go("kv?key=a")
        page.js("window.detour = true")
        press(page, "Delete …", "Delete")
        page.sees("The response is a redirect")
        assert "does not respond" not in page.text("body")
        page.js("window.detour = false")


def services(page, registry):
    with step("names: the link of a service leads to that service, also after a reload", page):
        unusual = [UNUSUAL, "-", "instance", "a/consumers", "a/"]
        for number, name in enumerate(ODD + BYSTANDERS + unusual):
            registry.register("external", {"Service": name, "ID": f"external-{number}"})
        for name in ODD:
            open_from_list(page, "services", name)
            is_refused(page, name)
        page.open(page.path)
        is_refused(page, ODD[-1])
        for number, name in enumerate(unusual, len(ODD + BYSTANDERS)):
            open_from_list(page, "services", name)
            page.follow(f"external-{number}")
            page.sees("Last changed")
        page.open(page.path)
        page.sees("Last changed")


def instances(page, registry):
    node = registry.get("/v1/agent/self")["Config"]["NodeName"]
    names = ["a//b", "../deregister/a", UNUSUAL]
    for name in names + BYSTANDERS:
        registry.put("/v1/agent/service/register", {"Name": UNUSUAL, "ID": name})
    registry.put(f"/v1/lictor/drains/{escaped(UNUSUAL)}?id=a/b&reason=bystander")
    for name in names:
        with step(f"names: drain and maintenance of the instance {name}", page):
            page.go(f"services/{escaped(UNUSUAL)}/instance?{urlencode({'node': node, 'id': name})}")
            check = f"_service_maintenance:{name}"
            with changing(registry, drain=[name], check=[f"{check}:_drain"]):
                page.click("Drain …")
                page.fill("Reason", "odd\n")
                told(page, "has started")
            with changing(registry, drain=[name], check=[f"{check}:_drain"]):
                page.click("End drain")
                told(page, "has ended")
                page.button("Drain …")
            if name != UNUSUAL:
                page.sees(f"{REFUSAL} “{name}”")
                page.misses("Maintenance …")
                continue
            with changing(registry, check=[check]):
                press(page, "Maintenance …", "Start maintenance")
                page.button("End maintenance")
            with changing(registry, check=[check]):
                page.click("End maintenance")
                page.button("Maintenance …")
    with step("names: maintenance of the node, with an odd reason", page):
        page.go(f"nodes/{node}")
        with changing(registry, check=["_node_maintenance"]):
            page.click("Maintenance …")
            page.fill("Reason", "..&enable=false#\n")
            page.sees("..&enable=false#")
        with changing(registry, check=["_node_maintenance"]):
            page.click("End maintenance")
            page.button("Maintenance …")


def nodes(page, registry):
    names = ["a//b", "..", UNUSUAL]
    for name in names + BYSTANDERS:
        registry.register(name)
        registry.session(Name=name, Node=name, NodeChecks=[])
    for name in names:
        with step(f"names: the node {name} loses its session, and is removed", page, provoking=["missing node"]):
            open_from_list(page, "nodes", name)
            with changing(registry, session=[name]):
                press(page, "End …", "End session")
                page.sees("No sessions")
            with changing(registry, node=[name]):
                press(page, "Remove …", "Remove")
                page.title("Nodes")
    with step("names: a session is created, searched and ended", page):
        page.go("sessions")
        with changing(registry, session=["x/../a"]):
            page.click("New session …")
            page.fill("Name", "x/../a\n")
            page.title("x/../a")
        page.fill("Prefix", "../acl/tokens\n")
        page.sees(REFUSAL)
        with changing(registry, session=["x/../a"]):
            press(page, "End session …", "End session")
            page.sees("This session has ended")
        page.go("sessions/..%2Flist")
        is_refused(page, "../list")


def queries(page, registry):
    registry.query({"Name": "a", "Service": {"Service": "a"}})
    for name in ["x/../a", "a/execute"]:
        with step(f"names: the query {name} is created, changed, executed and deleted", page, provoking=["missing query"]):
            page.go("queries")
            with changing(registry, query=[name]):
                page.click("New query …")
                page.fill("Name", name)
                page.fill("Service", "a\n")
                page.title(name)
            with changing(registry, query=[name]):
                page.click("Edit …")
                page.fill("Service", "..\n")
                told(page, "Saved.")
            page.click("Execute")
            page.sees("1 instance of .. in")
            assert "%2F.." not in page.text(), "the example for curl would be normalized"
            with changing(registry, query=[name]):
                press(page, "Delete …", "Delete")
                page.title("Prepared queries")
    with step("names: a template is not executed for another name", page):
        template = registry.query({"Name": "x", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "a"}})
        for name, button, text in [
            ("x/../a", "Execute", f"{REFUSAL} “x/../a”"),
            ("x/", "Explain", f"{REFUSAL} “x/”"),
            ("x/execute", "Explain", "Query for x/execute"),
            ("x/explain", "Execute", "1 instance of a in"),
        ]:
            page.go(f"queries/{template}?name={escaped(name)}")
            page.click(button)
            page.sees(text)


def access(page, registry):
    # Servers allow no slashes or dots in the names of these objects. Only the names of routes remain.
    for view, kind, field, name in [
        ("policies", "policy", "Name", "name"),
        ("roles", "role", "Name", "new"),
        ("tokens", "token", "Description", "../self"),
    ]:
        with step(f"names: the {kind} {name} is created, changed and deleted", page, provoking=["missing permission"]):
            page.go(f"access/{view}")
            with changing(registry, **{kind: [name]}):
                page.click(f"New {kind} …")
                page.fill(field, name + "\n")
                if kind == "token":
                    page.click("Done")
                page.title(name)
            with changing(registry, **{kind: [name, "self"]}):
                page.click("Change …")
                page.fill(field, "self\n")
                page.title("self")
            if kind == "token":
                with changing(registry, token=["x/clone"]):
                    page.click("Clone …")
                    page.fill("Description", "x/clone\n")
                    page.click("Done")
                    page.title("x/clone")
                open_from_list(page, "access/tokens", "self")
            with changing(registry, **{kind: ["self"]}):
                press(page, "Delete …", "Delete")
                page.title(view.title())
    with step("names: a binding rule and an auth method are deleted", page, provoking=["missing auth method"]):
        for name in ["a", "-"]:
            login(registry, name)
        open_from_list(page, "access/auth-methods", "-")
        with changing(registry, rule=["-"]):
            press(page, "Delete rule …", "Delete")
            page.sees("No binding rules")
        with changing(registry, method=["-"]):
            press(page, "Delete …", "Delete")
            page.title("Auth methods")
    with step("names: a route in the page's address is no object", page):
        for view, name in [
            ("access/tokens", "self"),
            ("access/policies", "name/global-management"),
            ("access/auth-methods", "x/../a"),
            ("queries", "missing/execute"),
        ]:
            page.go(f"{view}/{escaped(name)}")
            page.title(name)
            page.sees("does not exist")
