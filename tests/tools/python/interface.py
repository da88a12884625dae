"""Lists a part of the interface that the Rust sources of a release declare. See tests/kept/README.md.

Arguments: flags|names|metrics, and the folder with the sources. It relies on the layout that rustfmt gives them.
"""

import re
import sys
from collections.abc import Iterator
from os.path import commonprefix
from pathlib import Path
from typing import NamedTuple

ITEM = re.compile(
    r"^((?:(?:#\[|//)[^\n]*\n)+)(?:pub(?:\([^)]*\))? )?(struct|enum) (\w+)[^\n]*?(?:;|\{\}|\{\n(.*?)^\})",
    re.MULTILINE | re.DOTALL,
)
MEMBER = re.compile(
    r"((?:^    (?:[/#)]|    ).*\n)*)^    (?:pub(?:\([^)]*\))? )?(\w+)( \{\n(?s:.*?)^    \}|.*)", re.MULTILINE
)
# Files whose types are only stored, logged, or sent between processes. Kept data guards those.
STORED = re.compile(
    r"broker/src/(?!metrics|dry_run)|/direct/|/membership/|/net/|/wire/|verify/(state|aborted|redaction)|/control(/mod)?\.rs"
    r"|switch/src/records/handover|migration/machine/"
)
WORD = r'"([A-Za-z][-\w]*(?: \w+){0,2})"'
# States without an enum, by a part of the path of their files. Those that occur there as strings are listed.
PLAIN = {
    "elect": "elected,can be elected,refused",
    "promot": "promoted,can be promoted,already normal,in progress,refused,source-grows,incomplete,fillers,diverged",
    "metrics/status": "starting,running,stopping,offline,failing,outdated,promoting,copy,normal,host,groups,partitions",
    "mirror/state": "promoted",
    "security/": "ACL,quota,user",
    "verify": "same-records",
}
# Labels that have a series for each of their values, and the code that lists these values.
LABELS = {
    ("verbatim_appended_records_total", "mode"): r'\["(?:exact|normal)", "\w+"\]',
    ("verbatim_connections_refused_total", "reason"): r'number\(&\["(?:connections|gave)-.*?\]',
    (
        "verbatim_mirror_partitions",
        "state",
    ): r'Self::Aligning => "aligning".*?\}|const PROMOTED: &str = "promoted"',
    ("verbatim_module_failures_total", "kind"): r'\["trap".*?\]|"poisoned"|"unread"',
    ("verbatim_module_swaps_total", "outcome"): r'Self::Swapped => "swapped".*?\}',
    ("verbatim_refusals_total", "reason"): r'RequiredAcks = ".*?\}|\* "other"\]',
}


class Item(NamedTuple):
    """A struct or an enum."""

    path: str
    attributes: str
    kind: str
    name: str
    body: str


def sources(root: Path) -> dict[str, str]:
    """Returns the code of the program without its tests."""
    paths = sorted(str(path.relative_to(root)) for path in root.glob("host/**/src/**/*.rs"))
    tests = re.compile(r"^#\[cfg\(test\)\]\n(#.*\n)*(pub.* )?mod \w+ \{", re.MULTILINE)
    return {path: tests.split((root / path).read_text())[0] for path in paths if "/tests" not in path}


def items(code: dict[str, str]) -> list[Item]:
    return [Item(path, *found) for path, text in code.items() for found in ITEM.findall(text)]


def value(key: str, attributes: str) -> str | None:
    found = re.search(rf"""\b{key} = ["']?([-.\w]+)""", attributes)
    return found and found[1]


def kebab(name: str) -> str:
    return re.sub(r"(?<=.)([A-Z])", r"-\1", name).lower().replace("_", "-")


def dedented(variant: str) -> str:
    """Returns the fields of a variant in the layout of a struct."""
    if "\n" in variant:
        return re.sub(r"^    ", "", variant, flags=re.MULTILINE)
    return "".join(f"    {name}:\n" for name in re.findall(r"(\w+): ", variant))


def named(rust_type: str, user: Item, known: list[Item]) -> Item | None:
    """Returns the type of a member, preferably from the module that it names or else from the nearest file."""
    *modules, name = (re.findall(r"[\w:]*\w", rust_type) or [""])[-1].split("::")
    found = [item for item in known if item.name == name and item != user]
    return max(
        found,
        key=lambda item: (Path(item.path).stem in modules, len(commonprefix([item.path, user.path]))),
        default=None,
    )


def options(item: Item, command: str, known: list[Item]) -> Iterator[str]:
    for before, name, rest in MEMBER.findall(item.body):
        inner = named(rest, item, known)
        attributes = re.sub(r"///.*|#\[serde.*", "", before)
        if item.kind == "enum":
            if "hide" not in attributes:
                yield f"{command} {kebab(name)}"
                inner = inner if rest.startswith("(") else item._replace(kind="struct", body=dedented(rest))
                yield from options(inner, f"{command} {kebab(name)}", known)
        elif re.search("flatten|subcommand", attributes):
            yield from options(inner, command, known)
        elif re.search(r"\blong\b", attributes):
            stated = re.search(r"\[default: ([^]]*)\]", " ".join(re.findall(r"/// (.*)", before)))
            default = value("default_value(?:_t)?", attributes) or stated and stated[1]
            choices = re.findall(r'value_name = "([a-z]+\|[a-z|]+)"', attributes)
            if inner and "ValueEnum" in inner.attributes:
                for marks, choice, _ in MEMBER.findall(inner.body):
                    choices += filter(None, [value("name", marks) or kebab(choice), value("alias", marks)])
                    default = kebab(choice) if "#[default]" in marks else default
            facts = {key: value(key, attributes) for key in ("alias", "short", "env")}
            facts["values"] = "|".join(choices)
            # A default in words, such as the number of processors, cannot be compared.
            literal = re.match(r"(\d[\w.:]*|[a-z]+)($|[,;]| for rules)", default or "")
            facts["default"] = literal and literal[1] not in ("all", "none", "random") and literal[1]
            flag = value("long", attributes) or kebab(name)
            words = [command, f"--{flag}" + ("" if rest == ": bool," else "=")]
            yield " ".join(words + [f"{key}={fact}" for key, fact in facts.items() if fact])


def flags(code: dict[str, str]) -> Iterator[str]:
    known = [item for item in items(code) if re.search("Parser|Args|Subcommand|ValueEnum", item.attributes)]
    return options(next(item for item in known if item.name == "Cli"), "verbatim", known)


def serialized(item: Item) -> Iterator[tuple[str, list[str]]]:
    rename = {"kebab-case": kebab, "lowercase": str.lower, None: str}[value("rename_all", item.attributes)]
    found = [key for key in (value("tag", item.attributes), value("content", item.attributes)) if key]
    for before, name, rest in MEMBER.findall(item.body):
        if not re.search(r"serde\(.*\b(skip|skip_serializing|flatten)\b", before):
            found.append(value("rename", before) or rename(name))
        if rest.startswith(" {"):
            yield from serialized(item._replace(attributes="", name=name, body=dedented(rest)))
    if "untagged" not in item.attributes:
        yield item.name, found


def name_sets(code: dict[str, str]) -> Iterator[tuple[str, list[str]]]:
    for item in items(code):
        if re.search(r"derive.*\bSerialize", item.attributes):
            yield from serialized(item)
    yield "kind", re.findall(r'output\s*\.write\w*\(\s*"([-\w]+)"', "".join(code.values()))
    for text in code.values():
        for name, body in re.findall(r"^impl Serialize for (\w+)(.*?)^\}", text, re.MULTILINE | re.DOTALL):
            fields = " ".join(re.findall(r"fields!\((?:out: )?(.*)\)", body))
            yield name, re.findall(r"\w+", fields) + re.findall(r'serialize_(?:entry|field)\("(\w+)"', body)
        for body in re.findall(r"json!\(\{(.*?)\}\)[;,)\n]", text, re.DOTALL):
            yield "json!", re.findall(r'"(\w+)":', body)
        for _, body in re.findall(
            r"^( *)[^\n]*fn (?:name|token)\(&?self\)(.*?)^\1\}", text, re.MULTILINE | re.DOTALL
        ):
            yield "name()", re.findall(WORD, body)


def names(code: dict[str, str]) -> Iterator[str]:
    shown = {path: text for path, text in code.items() if not STORED.search(path)}
    sets = list(name_sets(shown))
    for part, words in PLAIN.items():
        strings = re.findall(WORD, "".join(text for path, text in code.items() if part in path))
        sets.append((f"*{part}*", [word for word in words.split(",") if word in strings]))
    return (f"{name}: {', '.join(sorted(set(found)))}" for name, found in sets if found)


def metrics(code: dict[str, str]) -> Iterator[str]:
    forms = [
        r'(?P<kind>Counter|Gauge|Histogram) "(?P<name>\w+)" \[(?P<labels>.*?)\]',
        r'name: "(?P<name>\w+)",\s+kind: \w+::(?P<kind>\w+),\s+labels: (?P<labels>.*),',
    ]
    text = "".join(code.values())
    constants = dict(re.findall(r"const (\w+): &\[&str\] = (.*);", text))
    for found in (found for form in forms for found in re.finditer(form, text)):
        words = [found["name"], found["kind"].lower()]
        for label in re.findall(WORD, constants.get(found["labels"], found["labels"])):
            listing = LABELS.get((found["name"], label))
            values = listing and re.findall(WORD, "".join(re.findall(listing, text, re.DOTALL)))
            words.append(f"{label}={'|'.join(sorted(set(values)))}" if values else label)
        yield " ".join(words)


def main() -> None:
    part = {"flags": flags, "names": names, "metrics": metrics}[sys.argv[1]]
    print(*sorted(set(part(sources(Path(sys.argv[2]))))), sep="\n")


main()
