"""The difference before a save, the search across folders, export and import, and the restore of a folder."""

import pathlib
import re
import tempfile

from agent import escaped
from edits import type_value, until
from history import is_readable
from large import MOST
from steps import step

from .registry import SETTINGS

FOLDER = "config/production/orders/"
KEY = f"{FOLDER}api.json"
INVALID_FILES = [
    ("limit: 5", "not JSON"),
    ("{}", "not a list"),
    ('[{"key": "a"}, null]', "Entry 2 has no key"),
    ('[{"key": "a", "flags": -1}]', "the flags are -1"),
    ('[{"key": "a", "value": "off"}]', "Base64"),
]
# Holds each request that restores keys until `release()`.
HOLD = """const before = window.fetch;
window.fetch = async (url, options) => {
  if (/history.restore/.test(url)) await new Promise((resolve) => { window.release = resolve; });
  return before(url, options);
};"""


def everything(page, registry):
    with step("keys: a save shows the difference, and warns of invalid JSON", page):
        page.go(f"kv?key={KEY}")
        type_value(page, (SETTINGS % "orders").replace("20,", "40"))
        page.click("Save …")
        for text in ["not valid JSON", '−   "pool": 20,', '+   "pool": 40']:
            page.sees(text, "dialog")
        is_readable(page)
        page.click("Cancel")
        assert registry.value(KEY) == SETTINGS % "orders"
        page.click("Save …")
        page.click("Save anyway")
        page.sees("Saved.", "#told")
        assert '"pool": 40\n' in registry.value(KEY)
    with step("keys: names and values are found in all folders", page):
        page.go("kv")
        page.fill("Search keys", "staging indexer")
        page.click("Search all folders")
        page.sees("10 of 200 keys")
        page.click("With values")
        page.fill("Search keys", "pool 40")
        page.sees("1 of 200 keys")
        is_readable(page)
        page.follow(KEY)
        page.title("api.json")
    with tempfile.TemporaryDirectory() as directory:
        transfer(page, registry, pathlib.Path(directory))
    restore(page, registry)
    restore_as_previewed(page, registry)
    with step("keys: YAML gets no mark, because it is not fully checked", page):
        registry.put("/v1/kv/wrong.yaml", b"a: 1\n  b:2\n")
        page.open("kv?key=wrong.yaml")
        page.sees("Only tabs, quotes and brackets are checked.")
        assert not page.all(".verdict")


def preview(page, file):
    page.field("File").send_keys(str(file))
    page.click("Preview")


def transfer(page, registry, directory):
    file = directory / "config-production-orders.json"
    with step("keys: an export has the bytes of the command", page):
        odd = escaped('<a> & "flags": 1, €')
        registry.put(f"/v1/kv/{FOLDER}{odd}?flags={2**64 - 1}", bytes(range(256)))
        registry.put(f"/v1/kv/{FOLDER}empty/")
        expected = registry.export(FOLDER)
        page.cdp("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(directory))
        page.go(f"kv?prefix={FOLDER}")
        page.click("Export")
        until(page, "the same file", lambda: file.exists() and file.read_bytes() == expected)
    with step("keys: an invalid file is refused, and an export is imported below a prefix", page, provoking=["missing key"]):
        page.click("Import …")
        for number, (text, message) in enumerate(INVALID_FILES):
            (directory / str(number)).write_text(text)
            preview(page, directory / str(number))
            page.sees(message, "dialog [role=alert]")
        page.fill("Prefix", "copy/")
        preview(page, file)
        page.sees("0 to change, 12 to create", "dialog")
        assert registry.get("/v1/kv/copy/?keys") is None
        page.click("Import")
        page.click("Done")
        assert registry.export("copy/") == expected.replace(b'"config/', b'"copy/config/')
    with step("keys: an import keeps a key that has changed since the preview", page):
        registry.put(f"/v1/kv/{KEY}", b"first")
        registry.put(f"/v1/kv/{FOLDER}cache.json", b"first")
        page.click("Import …")
        preview(page, file)
        page.sees("2 to change, 0 to create", "dialog")
        registry.put(f"/v1/kv/{KEY}", b"second")
        page.click("Import")
        page.sees(f"{KEY}: it has changed since the preview", "dialog")
        page.click("Done")
        assert (registry.value(KEY), registry.value(f"{FOLDER}cache.json")) == ("second", SETTINGS % "orders")


def restore(page, registry):
    with step("keys: a deleted folder is restored, and the restore is undone", page, provoking=["missing key", "rejected request"]):
        before = registry.export(FOLDER)
        page.click("Delete all …")
        page.fill("Type the prefix to confirm", FOLDER + "\n")
        page.sees("No keys with this prefix")
        page.click("Restore …")
        page.sees("Before the deletion of", "dialog")
        is_readable(page)
        page.click("Preview")
        page.sees("0 to delete, 0 to change, 12 to create", "dialog")
        assert registry.value(KEY) is None
        page.click("Restore")
        page.sees("Restored 12 keys.", "dialog")
        assert registry.export(FOLDER) == before

        point = re.search(r"the point (\d+)", page.text("dialog"))[1]
        page.click("Done")
        page.click("Restore …")
        page.fill("Point", "yesterday\n")
        page.sees("yesterday", "dialog [role=alert]")
        page.fill("Point", point + "\n")
        page.sees("12 to delete", "dialog")
        page.click("Restore")
        page.click("Done")
        assert registry.get(f"/v1/kv/{FOLDER}?keys") is None


def restore_as_previewed(page, registry):
    def preview_after_deletion(prefix, count):
        writes = [{"KV": {"Verb": "set", "Key": f"{prefix}{number}", "Value": "b2xk"}} for number in range(count)]
        for at in range(0, count, MOST):
            registry.put("/v1/txn", writes[at:at + MOST])
        registry.delete(f"/v1/kv/{prefix}?recurse")
        page.open(f"kv?prefix={prefix}")
        page.click("Restore …")
        page.click("Preview")
        page.sees(f"{count} to create", "dialog")

    with step("keys: a restore keeps what was written after its preview", page, provoking=["missing key"]):
        preview_after_deletion("raced/", 300)
        for name in ("99", "other"):
            registry.put(f"/v1/kv/raced/{name}", b"new")
        page.click("Restore")
        page.sees("Restored 299 keys.", "dialog")
        page.sees("raced/99: it has changed since the preview", "dialog")
        assert [registry.value(f"raced/{name}") for name in ("98", "99", "other")] == ["old", "new", "new"]
    with step("keys: so does the restore of one version", page):
        page.open("kv?key=raced/99")
        page.click("Restore …")
        registry.put("/v1/kv/raced/99", b"newer")
        page.click("Restore")
        page.sees("Nothing was restored", "dialog")
        assert registry.value("raced/99") == "newer"
    with step("keys: Cancel stops a restore after the current request", page, provoking=["missing key"]):
        preview_after_deletion("cancelled/", 300)
        page.js(HOLD)
        page.click("Restore")
        page.wait("the first request", "return Boolean(window.release)")
        page.click("Cancel")
        page.wait("the dialog is gone", "return !document.querySelector('dialog')")
        page.js("release()")
        page.sees("Stopped after 250 of 300 keys. To undo", "dialog")
        assert len(registry.get("/v1/kv/cancelled/?keys")) == 250
