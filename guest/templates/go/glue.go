// This file connects rule.go to the contract in wit/. Its exported names are for rule.go.

package main

import (
	"fmt"
	"os"
	"path"
	"runtime"
	"strings"

	_ "rule/generated/exports/wit_exports"
	contract "rule/generated/imports/verbatim_produce_record_path"
	"rule/internal/abi"
	exports "rule/internal/export_verbatim_produce_record_path"
	"rule/internal/host"
)

// Record holds the parts of a record that a rule sees and may change. A nil key or value is absent, which differs
// from empty. A record without a value is a tombstone.
type Record struct {
	Key     []byte
	Value   []byte
	Headers []Header
}

// Header is a header of a record. A nil value is absent.
type Header struct {
	Key   string
	Value []byte
}

// Configurable is optional for *Rule; without it, all keys are refused.
type Configurable interface {
	// Configure is called on a new Rule with the topic's keys, without the rule's name and the dot. An error
	// refuses them.
	Configure(keys map[string]string) error
}

// Verdict is the decision about a record.
type Verdict = contract.Verdict

// Accept stores the record as it is.
func Accept() Verdict { return contract.MakeVerdictAccept() }

// Refuse stores nothing of the request, and sends the message to the producer.
func Refuse(message string) Verdict { return contract.MakeVerdictRefuse(validUTF8(message)) }

// Change stores this record instead. The topic needs produce.at.offset.rewrite=allow.
func Change(record Record) Verdict {
	headers := make([]contract.Header, len(record.Headers))
	for i, header := range record.Headers {
		headers[i] = contract.Header{Key: validUTF8(header.Key), Value: toOption(header.Value)}
	}
	changed := contract.Record{Key: toOption(record.Key), Value: toOption(record.Value), Headers: headers}
	return contract.MakeVerdictChange(changed)
}

// Drop leaves the record out. The topic needs produce.at.offset.rewrite=allow.
func Drop() Verdict { return contract.MakeVerdictDrop() }

// Logf writes a line to the host's log, as fmt.Println does.
func Logf(format string, arguments ...any) { host.Log(fmt.Sprintf(format, arguments...)) }

var configuredRule = new(Rule)

// The host calls only the exports, but Go requires this function.
func main() {}

func init() {
	exports.Describe = func() contract.Description {
		return contract.Description{Name: "MODULE_NAME", Version: "0.1.0"}
	}
	exports.Configure = func(pairs []abi.Tuple2[string, string]) abi.Result[abi.Unit, string] {
		defer endCall()
		rule := new(Rule)
		if err := configureRule(rule, pairs); err != nil {
			return abi.Err[abi.Unit](validUTF8(err.Error()))
		}
		configuredRule = rule
		return abi.Ok[abi.Unit, string](abi.Unit{})
	}
	exports.Judge = func(given contract.Record, timestamp int64) Verdict {
		defer endCall()
		headers := make([]Header, len(given.Headers))
		for i, header := range given.Headers {
			headers[i] = Header{header.Key, fromOption(header.Value)}
		}
		return configuredRule.Judge(Record{fromOption(given.Key), fromOption(given.Value), headers}, timestamp)
	}
}

func configureRule(rule any, pairs []abi.Tuple2[string, string]) error {
	if configurable, ok := rule.(Configurable); ok {
		keys := make(map[string]string, len(pairs))
		for _, pair := range pairs {
			keys[pair.F0] = pair.F1
		}
		return configurable.Configure(keys)
	}
	if len(pairs) > 0 {
		return fmt.Errorf("unknown key `%s`: this rule has no keys", pairs[0].F0)
	}
	return nil
}

// endCall logs what the rule has printed. After a panic, it logs its place in the author's code, and traps.
func endCall() {
	reason := recover()
	host.Report()
	if reason == nil {
		return
	}
	place := ""
	counters := make([]uintptr, 64)
	frames := runtime.CallersFrames(counters[:runtime.Callers(2, counters)])
	for more := true; more && place == ""; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if strings.HasPrefix(frame.Function, "main.") {
			place = fmt.Sprintf("%s:%d: ", path.Base(frame.File), frame.Line)
		}
	}
	Logf("%s%v", place, reason)
	os.Exit(2)
}

// validUTF8 replaces invalid bytes, because the host would trap on a string that is not UTF-8.
func validUTF8(value string) string { return strings.ToValidUTF8(value, "\uFFFD") }

func toOption(value []byte) abi.Option[[]byte] {
	if value == nil {
		return abi.None[[]byte]()
	}
	return abi.Some(value)
}

func fromOption(value abi.Option[[]byte]) []byte {
	if value.Tag() == abi.OptionNone {
		return nil
	}
	return value.Some()
}
