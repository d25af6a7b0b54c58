"""The history: the versions of a key, deleted keys, the health of instances over time, and the timeline."""

import json

import readable
from hostile import SCRIPTS, is_text
from steps import step

KEY = "past/a b.txt"
PAGE_OF_KEY = "kv?key=past/a%20b.txt"
# Number of changes on a page of a key's history.
PAGE = 20

VERSIONS = "return document.querySelectorAll('.versions > li').length === arguments[0]"
NEWEST_DIFF = "return [...document.querySelectorAll('.versions > li:first-child .diff > *')].map((line) => line.textContent)"
IN_EDITOR = "return document.querySelector('kv-editor textarea')?.value === arguments[0]"
# Whether the label of a bar of health matches a pattern.
BAR = "return [...document.querySelectorAll('.row .health-bar')].some((bar) => new RegExp(arguments[0]).test(bar.ariaLabel))"
# Answers the page's requests to the history with this status and body, until the page is loaded again.
ANSWER = """const [status, body] = arguments; window.realFetch ??= window.fetch;
window.fetch = async (url, options) => (String(url).includes('/v1/lictor/history/') ? new Response(body, { status }) : realFetch(url, options));"""


def write(agent, value, query=""):
    """Writes the key, and returns the index of the write."""
    agent.put(f"/v1/kv/past/a%20b.txt{query}", value)
    return agent.get("/v1/kv/past/a%20b.txt?consistent")[0]["ModifyIndex"]


def restore(page, index):
    page.click(f"Restore the version of index {index}")
    page.click("Restore")
    page.no_dialog()


def is_readable(page):
    problems = readable.look(page)
    assert not problems, "\n    ".join(problems)


def all_views(page, agent, fixture, is_guarded):
    """`agent` is not the one that serves the page."""
    if is_guarded:
        permissions(page, agent)
        return
    versions(page, agent)
    missing_versions(page, agent, fixture)
    health(page, agent)
    timeline(page, agent)


def versions(page, agent):
    original = "".join(f"line {number}\n" for number in range(1, 13))
    with step("history: a change of a key appears with its difference", page):
        first = write(agent, original.encode())
        page.go(PAGE_OF_KEY)
        page.wait("one version", VERSIONS, 1)
        write(agent, original.replace("line 2\n", f"{SCRIPTS[0]}\n").replace("line 12\n", "").encode(), f"?flags={2**64 - 1}")
        page.sees(f"Flags: 0 → {2**64 - 1}", "kv-versions")
        lines = page.js(NEWEST_DIFF)
        assert lines == ["  line 1", "− line 2", f"+ {SCRIPTS[0]}", "  line 3", "  line 4", "… 5 unchanged", "  line 10", "  line 11", "− line 12"], lines
        is_text(page)
        is_readable(page)
    with step("history: a version is restored after a confirmation", page):
        page.click(f"Restore the version of index {first}")
        page.sees("+ line 12", "dialog")
        page.click("Cancel")
        page.no_dialog()
        assert agent.value(KEY) != original
        restore(page, first)
        page.wait("the editor has it", IN_EDITOR, original)
        page.sees("restored", "kv-versions")
        assert agent.value(KEY) == original
    with step("history: a binary value is described, and older versions are loaded", page):
        for number in range(PAGE):
            write(agent, bytes(number + 1))
        page.sees(f"Before: binary value, {PAGE - 1} B. After: binary value, {PAGE} B.")
        page.click("Show older versions")
        page.wait("all versions", VERSIONS, PAGE + 3)
        page.sees("The history is complete since")
    with step("history: a key that was deleted with its folder is found and restored", page, provoking=["missing key"]):
        last = write(agent, b"last")
        agent.delete("/v1/kv/past/?recurse")
        page.go("kv")
        page.click("Show deleted keys")
        page.follow(KEY)
        page.sees("Deleted with its folder")
        restore(page, last)
        page.wait("the editor has it", IN_EDITOR, "last")


def missing_versions(page, agent, fixture):
    with step("history: locked, purged and excluded versions are explained", page, provoking=["missing key"]):
        write(agent, b"held", f"?acquire={fixture.session}")
        page.sees("cannot be restored while a session holds it")
        write(agent, b"released", f"?release={fixture.session}")
        page.sees("The value before this change is not kept, because a session held the key.")
        agent.delete("/v1/lictor/history/keys/past/a%20b.txt")
        page.sees("Versions of this key are missing: it was purged")
        page.misses("last", "kv-versions")
        page.go("kv?key=vault/core")
        page.sees("Versions of this key are missing: history.exclude_prefixes excludes it.")


def health(page, agent):
    def set_status(status):
        check = {"CheckID": "past", "Name": "Past", "ServiceID": "past", "Status": status}
        agent.register("host-01", "past", [check], SkipNodeUpdate=True)

    with step("history: the bar of an instance shows a failure that has ended", page):
        for status in ["passing", "critical", "passing"]:
            set_status(status)
        page.go("services/past")
        page.wait("the failure", BAR, "24 hours: unknown from .*; critical from")
    with step("history: the bar tells all states of a day apart", page):
        instance = {"Node": "host-01", "ServiceID": "past", "Slots": "?" * 8 + "-" * 8 + "w" * 8 + "c" * 8 + "p" * 16}
        page.go("services")
        page.js(ANSWER, 200, json.dumps({"Start": "2026-01-01T00:00:00Z", "End": "2026-01-02T00:00:00Z", "Instances": [instance]}))
        page.go("services/past")
        page.wait("all states", BAR, "unknown from .*; not registered from .*; warning from .*; critical from .*; passing from")
        heights = page.js("return [...document.querySelectorAll('.row .health-bar path')].map((path) => path.getBBox().height)")
        assert len(set(heights)) == 5, heights
        is_readable(page)


def timeline(page, agent):
    with step("history: the overview shows changes from before it was opened", page):
        agent.register("host-01", "earlier", SkipNodeUpdate=True)
        page.open()
        page.sees("earlier on host-01 registered", "overview-feed")
        page.click("Pause")
        agent.register("host-01", "later", SkipNodeUpdate=True)
        page.button("Resume (1 new)")
        assert "later" not in page.text("overview-feed")
        page.click("Resume (1 new)")
        page.sees("later on host-01 registered", "overview-feed")
    with step("history: the views work without it", page):
        reason = "No history is kept: it is off"
        page.js(ANSWER, 409, reason)
        page.go("kv?key=greeting")
        page.sees(reason, "kv-versions")
        page.go("services/past")
        page.misses("Last 24 hours")
        page.go("")
        agent.register("host-01", "without-history", SkipNodeUpdate=True)
        page.sees("without-history", "overview-feed")
    page.open()


def permissions(page, agent):
    def change_token(secret):
        page.button("Token ✓", "header").click()
        page.fill("Secret ID", secret)
        page.click("Change")
        page.no_dialog()

    with step("history: former values and authors require key:write", page):
        policy = agent.put("/v1/acl/policy", {"Name": "past", "Rules": 'key_prefix "past/" { policy = "read" }'})
        reader = agent.put("/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]})["SecretID"]
        write(agent, b"former secret")
        write(agent, b"public")
        page.go(PAGE_OF_KEY)
        page.sees("former secret", "kv-versions")
        page.sees("by the token", "kv-versions")
        change_token(reader)
        try:
            page.sees("The value before this change requires a token with key:write.")
            shown = page.text("kv-versions")
            assert not [text for text in ["former secret", "by the token", "Restore"] if text in shown], shown
        finally:
            change_token(agent.token)
