from glue import Record, Verdict, accept, parse_json, refuse


def judge(record: Record, timestamp: int) -> Verdict:
    if record.value is None:  # A tombstone.
        return accept()
    match parse_json(record.value):
        case {"id": str()}:
            return accept()
    return refuse("the value must be JSON with a string field id")
