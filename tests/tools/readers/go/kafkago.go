package main

import (
	"context"
	"errors"
	"time"

	"github.com/segmentio/kafka-go"
)

// readKafkaGo uses the connection on which kafka.Reader is built, because that type hides errors and retries for ever.
func readKafkaGo(limit context.Context, asked query, seen *view) error {
	leader, err := kafka.DialLeader(limit, "tcp", asked.bootstrap, asked.Topic, int(asked.Partition))
	if err != nil {
		return err
	}
	defer leader.Close()
	err = seen.search(asked.Times, func(at int64) (int64, error) { return leader.ReadOffset(time.UnixMilli(at)) })
	config := kafka.ReadBatchConfig{MinBytes: 1, MaxBytes: 1 << 20, MaxWait: 100 * time.Millisecond}
	if asked.committed {
		config.IsolationLevel = kafka.ReadCommitted
	}
	for err == nil && seen.next <= asked.Last {
		before := seen.next
		batch := leader.ReadBatchWith(config)
		// Close returns the error that ends the batch.
		for one, ended := batch.ReadMessage(); ended == nil; one, ended = batch.ReadMessage() {
			if one.Offset < seen.next {
				return errors.New("the consumer repeats records")
			}
			seen.add(one.Offset, one.Time, one.Key, one.Value, one.Headers)
		}
		err = errors.Join(batch.Close(), limit.Err())
		if seen.next == before {
			// A consumer that stalls must leave the processor to the others.
			time.Sleep(time.Millisecond)
		}
	}
	return err
}
