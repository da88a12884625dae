// Package export_verbatim_produce_record_path holds the functions that the generated bindings call. glue.go sets
// them, because the bindings cannot import the package main.
package export_verbatim_produce_record_path

import (
	contract "rule/generated/imports/verbatim_produce_record_path"
	"rule/internal/abi"
)

// The functions of the interface record-path.
var (
	Describe  func() contract.Description
	Configure func(keys []abi.Tuple2[string, string]) abi.Result[abi.Unit, string]
	Judge     func(record contract.Record, timestamp int64) contract.Verdict
)
