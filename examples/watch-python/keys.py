"""A copy of a key or a folder, which applies the messages of WatchKeys and prints the changes."""

from collections.abc import Iterator
from typing import Any

from protocol import Protocol


class KeyWatcher:
    """The watched keys by name, as received from the agent."""

    def __init__(self, protos: Protocol, key: str | None, prefix: str | None) -> None:
        """Watches either the key or the prefix."""
        self.protos = protos
        self.subject = {"prefix": prefix} if key is None else {"key": key}
        self.entries: dict[str, Any] = {}
        self.position: Any = None
        # The received parts of an incomplete set or delta.
        self.upserted: list[Any] = []
        self.removed: list[str] = []

    def open(self, metadata: list[tuple[str, str]]) -> Iterator[Any]:
        """Opens a stream with the changes since the last one."""
        self.upserted, self.removed = [], []
        request = self.protos.WatchKeysRequest(**self.subject, resume=self.position)
        stream: Iterator[Any] = self.protos.WatchKeys(request, metadata=metadata)
        return stream

    def take(self, message: Any) -> None:
        """Processes the next message of a stream."""
        kind = message.WhichOneof("event")
        if kind == "whole":
            self.upserted.extend(message.whole.keys)
            if message.whole.complete:
                print("* BEGIN", flush=True)
                self.removed = sorted(self.entries.keys() - {entry.key for entry in self.upserted})
                self.finish()
        elif kind == "delta":
            self.upserted.extend(message.delta.upserted)
            self.removed.extend(message.delta.removed)
            if message.delta.complete:
                self.finish()
        # Heartbeats and "resumed" contain no changes. Unknown events of later versions are ignored.
        if message.position.digest:
            self.position = message.position

    def finish(self) -> None:
        """Applies a complete set or delta, and prints the changes."""
        for key in self.removed:
            if self.entries.pop(key, None) is not None:
                print(f"- {key}")
        for entry in self.upserted:
            if self.entries.get(entry.key) != entry:
                print(f"+ {entry.key} {entry.value.decode(errors='backslashreplace')!r}")
            self.entries[entry.key] = entry
        print(f"= {len(self.entries)} in total", flush=True)
        self.upserted, self.removed = [], []
