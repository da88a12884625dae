// Replaces rule.go of the Go template to test the keys, all verdicts and a trap.

package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

type Rule struct{ suffix string }

func (rule *Rule) Configure(keys map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if key != "suffix" {
			return fmt.Errorf("unknown key `%s`", key)
		}
	}
	suffix, found := keys["suffix"]
	if !found {
		return errors.New("the key `suffix` is required")
	}
	rule.suffix = suffix
	return nil
}

func (rule *Rule) Judge(record Record, timestamp int64) Verdict {
	switch {
	case record.Value == nil:
		return Accept()
	case string(record.Value) == "drop":
		return Drop()
	case string(record.Value) == "boom":
		panic("boom")
	}
	record.Value = append(record.Value, rule.suffix...)
	record.Headers = append(record.Headers, Header{"seen", strconv.AppendInt(nil, timestamp, 10)})
	return Change(record)
}
