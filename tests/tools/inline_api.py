"""Adds to the rustdoc JSON of a crate the items that it re-exports from other crates.

cargo-semver-checks does not follow such re-exports, and would report moved items as removed.

Usage: inline_api.py FILE OTHER_FILE...
"""

import json
import sys
from pathlib import Path
from typing import Any

# The keys whose numbers are the ids of items.
ID_KEYS = {"id", "items", "fields", "variants", "impls", "implementations", "tuple"}


def shifted(value: Any, offset: int, *, is_id: bool = False) -> Any:
    """Returns a part of a description with all ids increased."""
    if isinstance(value, dict):
        return {key: shifted(inner, offset, is_id=key in ID_KEYS) for key, inner in value.items()}
    if isinstance(value, list):
        return [shifted(inner, offset, is_id=is_id) for inner in value]
    return value + offset if is_id and isinstance(value, int) else value


def inline(crate: dict[str, Any], other: dict[str, Any], offset: int) -> None:
    """Adds the items of another crate, and lets the re-exports refer to them."""
    for part in ("index", "paths"):
        crate[part].update(
            {str(int(key) + offset): shifted(item, offset) for key, item in other[part].items()}
        )
    defined = {
        (*entry["path"], entry["kind"]): int(key) + offset
        for key, entry in other["paths"].items()
        if entry["crate_id"] == 0
    }
    for item in crate["index"].values():
        use = item["inner"].get("use")
        entry = use and crate["paths"].get(str(use["id"]))
        if entry and entry["crate_id"] != 0:
            use["id"] = defined.get((*entry["path"], entry["kind"]), use["id"])


def main() -> None:
    file, *others = map(Path, sys.argv[1:])
    crate = json.loads(file.read_bytes())
    for number, other in enumerate(others, start=1):
        inline(crate, json.loads(other.read_bytes()), number * 10_000_000)
    file.write_text(json.dumps(crate))


if __name__ == "__main__":
    main()
