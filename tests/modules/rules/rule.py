"""A rule for the Python template that uses every verdict and a key."""

from glue import Header, Record, Verdict, accept, change, drop

suffix = b""


def configure(keys: dict[str, str]) -> str | None:
    global suffix
    for key in keys:
        if key != "suffix":
            return f"unknown key `{key}`"
    if "suffix" not in keys:
        return "the key `suffix` is required"
    suffix = keys["suffix"].encode()
    return None


def judge(record: Record, timestamp: int) -> Verdict:
    if record.value is None:
        return accept()
    if record.value == b"drop":
        return drop()
    if record.value == b"boom":
        raise RuntimeError("boom")
    seen = Header("seen", str(timestamp).encode())
    return change(Record(record.key, record.value + suffix, [*record.headers, seen]))
