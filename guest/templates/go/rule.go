package main

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// Rule accepts tombstones, and values that are JSON with a string field id.
type Rule struct{}

// Judge decides about one record. The timestamp is in milliseconds since 1970.
func (*Rule) Judge(record Record, timestamp int64) Verdict {
	var fields map[string]json.RawMessage // A struct would also match "ID".
	valid := utf8.Valid(record.Value) && json.Unmarshal(record.Value, &fields) == nil
	if record.Value == nil || valid && bytes.HasPrefix(fields["id"], []byte(`"`)) {
		return Accept()
	}
	return Refuse("the value must be JSON with a string field id")
}
