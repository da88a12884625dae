// Package abi has the types and the allocator that the generated bindings need.
package abi

import (
	"runtime"
	"unsafe"
)

// The tags of an Option.
const (
	OptionNone uint8 = iota
	OptionSome
)

// Option is WIT's option.
type Option[T any] struct {
	tag   uint8
	value T
}

func None[T any]() Option[T]        { return Option[T]{} }
func Some[T any](value T) Option[T] { return Option[T]{OptionSome, value} }
func (o Option[T]) Tag() uint8      { return o.tag }
func (o Option[T]) Some() T         { return o.value }

// The tags of a Result.
const (
	ResultOk uint8 = iota
	ResultErr
)

// Result is WIT's result.
type Result[T, E any] struct {
	tag uint8
	ok  T
	err E
}

func Ok[T, E any](value T) Result[T, E] { return Result[T, E]{tag: ResultOk, ok: value} }
func Err[T, E any](err E) Result[T, E]  { return Result[T, E]{tag: ResultErr, err: err} }
func (r Result[T, E]) Tag() uint8       { return r.tag }
func (r Result[T, E]) Err() E           { return r.err }

// Unit stands for a missing type in a Result.
type Unit struct{}

// Tuple2 is WIT's tuple of two values.
type Tuple2[A, B any] struct {
	F0 A
	F1 B
}

// arguments keeps the host's allocations from being collected until the bindings have pointers to them.
var arguments []unsafe.Pointer

// Unpin is called by the bindings as soon as they have read the arguments.
func Unpin() {
	clear(arguments)
	arguments = arguments[:0]
}

// Allocate returns memory that stays valid until the pinner releases it.
func Allocate(pinner *runtime.Pinner, size, align uintptr) unsafe.Pointer {
	memory := allocate(size)
	pinner.Pin(memory)
	return memory
}

// allocate aligns to eight bytes, which is enough for all types of WIT. It never returns nil.
func allocate(size uintptr) unsafe.Pointer {
	return unsafe.Pointer(unsafe.SliceData(make([]uint64, (size+7)/8)))
}

//go:wasmexport cabi_realloc
func reallocate(old unsafe.Pointer, oldSize, align, size uintptr) unsafe.Pointer {
	memory := allocate(size)
	copy(unsafe.Slice((*byte)(memory), size), unsafe.Slice((*byte)(old), oldSize))
	arguments = append(arguments, memory)
	return memory
}
