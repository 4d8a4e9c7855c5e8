"""Finds public items that are new, or whose types have changed. cargo-semver-checks reports neither."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any


class Library:
    """The description that rustdoc has written of a library."""

    def __init__(self, file: Path) -> None:
        described = json.loads(file.read_text())
        self.index, self.paths = described["index"], described["paths"]
        self.root = described["root"]

    def types(self) -> dict[str, Json]:
        """Returns the types of each function, field, constant and alias, by its public path."""
        root = self.index[str(self.root)]
        return {path: self.comparable(types) for path, types in self.walk(root, root["name"])}

    def offered(self) -> set[str]:
        """Returns the public paths of all items that the documentation shows."""
        root = self.index[str(self.root)]
        return set(self.shown_below(root, root["name"]))

    def shown_below(self, item: Json, path: str) -> Iterator[str]:
        [(kind, inner)] = item["inner"].items()
        for child in self.visible(members(kind, inner)):
            yield from self.shown(child, path, child["name"])

    def shown(self, item: Json, parent: str, name: str | None) -> Iterator[str]:
        [(kind, inner)] = item["inner"].items()
        if "doc(hidden)" in json.dumps(item["attrs"]):
            return
        if kind == "impl":
            if inner["trait"] is None:
                yield from self.shown_below(item, parent)
        elif kind != "use":
            yield f"{parent}::{name}"
            yield from self.shown_below(item, f"{parent}::{name}")
        elif not (targets := self.visible([inner["id"]], is_exported=True)):
            # It is an item of another crate.
            yield f"{parent}::{inner['name']}"
        elif inner["is_glob"]:
            yield from self.shown_below(targets[0], parent)
        else:
            yield from self.shown(targets[0], parent, inner["name"])

    def walk(self, item: Json, path: str) -> Iterator[tuple[str, Json]]:
        [(kind, inner)] = item["inner"].items()
        if kind == "function":
            inputs = [type_ for _, type_ in inner["sig"]["inputs"]]
            yield path, [inputs, inner["sig"]["output"], inner["header"]["is_async"], inner["generics"]]
        elif kind == "struct_field":
            yield f"{path} (field)", inner
        elif kind in ("constant", "static", "type_alias", "assoc_const", "assoc_type"):
            yield path, inner["type"]
        for child in self.visible(members(kind, inner)):
            yield from self.walk_member(child, path)

    def walk_member(self, item: Json, parent: str) -> Iterator[tuple[str, Json]]:
        [(kind, inner)] = item["inner"].items()
        if kind == "use":
            for target in self.visible([inner["id"]], is_exported=True):
                yield from self.walk(target, parent if inner["is_glob"] else f"{parent}::{inner['name']}")
        elif kind != "impl":
            yield from self.walk(item, f"{parent}::{item['name']}")
        elif inner["trait"] is None:
            yield from self.walk(item, parent)

    def visible(self, ids: list[int | None], is_exported: bool = False) -> list[Json]:
        items = [self.index[str(id_)] for id_ in ids if str(id_) in self.index]
        return [item for item in items if is_exported or item["visibility"] in ("public", "default")]

    def comparable(self, value: Json) -> Json:
        """Names each type by its crate and its own name, so a move to another module is no change."""
        if isinstance(value, list):
            return [self.comparable(element) for element in value]
        if not isinstance(value, dict):
            return value
        if "id" in value:
            path = self.paths.get(str(value["id"]), {}).get("path") or value["path"].split("::")
            return [path[0], path[-1], self.comparable(value["args"])]
        return {key: self.comparable(element) for key, element in value.items()}


def members(kind: str, inner: Json) -> list[int | None]:
    """Returns the ids of the items inside of an item."""
    if kind in ("module", "trait", "impl"):
        return inner["items"]
    if kind == "enum":
        return inner["variants"] + inner["impls"]
    if kind not in ("struct", "variant"):
        return []
    shape = inner["kind"] if isinstance(inner["kind"], dict) else {}
    named = shape.get("plain") or shape.get("struct") or {}
    return shape.get("tuple", []) + named.get("fields", []) + inner.get("impls", [])


def changes(before: Path, now: Path) -> list[str]:
    old, new = Library(before).types(), Library(now).types()
    return [f"type_changed: {path}" for path, types in old.items() if new.get(path, types) != types]


def additions(before: Path, now: Path) -> list[str]:
    """Returns the new items that are not hidden, without those inside of another new one."""
    new = Library(now).offered() - Library(before).offered()
    return sorted(path for path in new if path.rpartition("::")[0] not in new)
