"""The difference before a save, the search across folders, export and import, and the restore of a folder."""

import pathlib
import re
import tempfile

from agent import escaped
from edits import type_value, until
from history import is_readable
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
