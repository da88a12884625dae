//go:build wasm

// Package host writes to the host's log.
package host

import (
	"runtime"
	"strings"
	"unsafe"

	trace "rule/generated/imports/verbatim_produce_trace"
)

// observed is filled by the stand-in for WASI that `verbatim module build` adds.
var observed struct {
	wallClockReads  uint32
	otherClockReads uint32
	randomReads     uint32
	printedLength   uint32
	printed         [4096]byte
}

var (
	// The readings that the garbage collector accounts for: one in each cycle.
	collectorReads    uint32
	hasWarnedOfClock  bool
	hasWarnedOfRandom bool
)

//go:wasmimport wasi_snapshot_preview1 verbatim_observe
func observe(observed unsafe.Pointer)

// This runs after the runtime has taken its seeds, and before the variables of the rule get their values.
func init() { observe(unsafe.Pointer(&observed)) }

// Log writes a line, after those that the rule has printed.
func Log(line string) {
	logPrinted()
	write(line)
}

// Report logs what the rule has printed, and warns once if it has read a clock or random numbers.
func Report() {
	logPrinted()
	if !hasWarnedOfClock && hasReadClock() {
		hasWarnedOfClock = true
		write("warning: the rule reads a clock")
	}
	if !hasWarnedOfRandom && observed.randomReads > 0 {
		hasWarnedOfRandom = true
		write("warning: the rule reads random numbers")
	}
}

func hasReadClock() bool {
	reads := observed.wallClockReads
	if reads > collectorReads {
		collectorReads = collections()
	}
	return reads > collectorReads
}

func collections() uint32 {
	var statistics runtime.MemStats
	runtime.ReadMemStats(&statistics)
	return statistics.NumGC
}

func logPrinted() {
	printed := string(observed.printed[:observed.printedLength])
	observed.printedLength = 0
	for line := range strings.Lines(printed) {
		write(strings.TrimSuffix(line, "\n"))
	}
}

// write replaces invalid bytes, because the host would trap on a string that is not UTF-8.
func write(line string) { trace.Line(strings.ToValidUTF8(line, "\uFFFD")) }
