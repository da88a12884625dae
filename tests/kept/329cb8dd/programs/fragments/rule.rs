fn judge(record: Record) -> Verdict {
    // A tombstone has no value.
    let Some(value) = record.value else { return Verdict::Accept };
    match serde_json::from_slice::<Value>(&value) {
        Ok(json) if json["id"].is_string() => Verdict::Accept,
        _ => Verdict::refuse("the value must be JSON with a string field id"),
    }
}
