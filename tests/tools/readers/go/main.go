// The readers in Go; see ../README.md. An additional first argument names the client.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"sync"
	"time"
)

// The special timestamps of ListOffsets.
const (
	latest   = -1
	earliest = -2
)

type query struct {
	Topic     string
	Partition int32
	Last      int64
	Times     []int64
	bootstrap string
	committed bool
}

type view struct {
	Start   int64   `json:"start"`
	End     int64   `json:"end"`
	Found   []int64 `json:"found,omitempty"`
	Records [][]any `json:"records,omitempty"`
	Error   string  `json:"error,omitempty"`
	// The offset after the last record.
	next int64
}

type reader func(context.Context, query, *view) error

func main() {
	read := map[string]reader{"franz-go": readFranz, "sarama": readSarama, "kafka-go": readKafkaGo}[os.Args[1]]
	patience, err := time.ParseDuration(os.Args[4] + "s")
	if err != nil {
		log.Fatal(err)
	}
	var queries []query
	if err := json.NewDecoder(os.Stdin).Decode(&queries); err != nil {
		log.Fatal(err)
	}
	views := make([]view, len(queries))
	places := make(chan struct{}, 16)
	var running sync.WaitGroup
	for index, asked := range queries {
		asked.bootstrap, asked.committed = os.Args[2], os.Args[3] == "read_committed"
		places <- struct{}{}
		running.Go(func() {
			views[index] = answer(read, asked, patience)
			<-places
		})
	}
	running.Wait()
	if err := json.NewEncoder(os.Stdout).Encode(views); err != nil {
		log.Fatal(err)
	}
}

// answer reads one partition. A client's panic counts as its error.
func answer(read reader, asked query, patience time.Duration) (seen view) {
	limit, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	defer func() {
		if cause := recover(); cause != nil {
			seen.Error = fmt.Sprint("panic: ", cause)
		}
	}()
	if err := read(limit, asked, &seen); err != nil {
		seen.Error = err.Error()
	}
	return seen
}

// search stores both ends and the offsets for these times.
func (seen *view) search(times []int64, offsetAt func(int64) (int64, error)) error {
	var offsets []int64
	for _, at := range append([]int64{earliest, latest}, times...) {
		offset, err := offsetAt(at)
		if err != nil {
			return err
		}
		offsets = append(offsets, offset)
	}
	seen.Start, seen.End, seen.Found = offsets[0], offsets[1], offsets[2:]
	return nil
}

func (seen *view) add(offset int64, at time.Time, key, value []byte, headers any) {
	record := []any{offset, at.UnixMilli(), digest(key), digest(value), len(value), fmt.Sprintf("%#v", headers)}
	seen.Records, seen.next = append(seen.Records, record), offset+1
}

func digest(bytes []byte) any {
	if bytes == nil {
		return nil
	}
	return fmt.Sprintf("%x", sha256.Sum256(bytes))
}
