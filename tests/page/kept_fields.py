"""An editor changes what the user has changed, and keeps every other field."""

from steps import step

TEMPLATES = [
    {"TemplateName": "builtin/dns"},
    {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}, "Datacenters": ["dc1", "dc2"]},
]
GRANTS = {
    "Policies": [{"Name": "readers"}],
    "ServiceIdentities": [{"ServiceName": "db", "Datacenters": ["dc1", "dc2"]}],
    "NodeIdentities": [{"NodeName": "host", "Datacenter": "dc2"}],
    "TemplatedPolicies": TEMPLATES,
}
# The view, the endpoint, and an object with all its fields.
OBJECTS = [
    ("tokens", "token", {**GRANTS, "ExpirationTTL": "1h"}),
    ("roles", "role", {**GRANTS, "Name": "kept"}),
    ("policies", "policy", {"Name": "kept", "Rules": 'acl = "read"\r\n', "Datacenters": ["dc1", "dc2"]}),
]


def content(agent, path):
    row = agent.get(f"{path}?consistent")
    return {name: value for name, value in row.items() if name not in ("Hash", "ModifyIndex")}


def all_editors(page, agent):
    for view, endpoint, body in OBJECTS:
        with step(f"kept fields: a {endpoint}", page):
            made = agent.put(f"/v1/acl/{endpoint}", body)
            key = made.get("AccessorID") or made["ID"]
            path = f"/v1/acl/{endpoint}/{key}"
            before = content(agent, path)
            page.go(f"access/{view}/{key}")
            if "TemplatedPolicies" in body:
                page.sees("builtin/dns · builtin/service for web in dc1,dc2")
            page.click("Change …")
            page.fill("Description", "mine")
            page.click("Save")
            page.no_dialog()
            after = content(agent, path)
            assert after == {**before, "Description": "mine"}, after
            page.go("access")
            page.title("Access")
            agent.delete(path)
    with step("kept fields: a template that another client has removed does not return", page):
        key = agent.put("/v1/acl/role", {"Name": "contested", "TemplatedPolicies": TEMPLATES})["ID"]
        path = f"/v1/acl/role/{key}"
        page.go(f"access/roles/{key}")
        page.click("Change …")
        page.sees("builtin/service for web", "dialog")
        agent.put(path, {"Name": "contested", "TemplatedPolicies": TEMPLATES[:1]})
        page.click("Save")
        page.sees("another client has changed it", "dialog")
        page.click("Save")
        page.no_dialog()
        assert content(agent, path)["TemplatedPolicies"] == TEMPLATES[:1]
        agent.delete(path)
