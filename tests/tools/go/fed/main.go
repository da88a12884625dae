// Does the same as python/fed.py with franz-go.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func report(record *kgo.Record, err error) {
	result := "ok"
	if known, ok := errors.AsType[*kerr.Error](err); ok {
		result = known.Message
	} else if err != nil {
		result = err.Error()
	}
	fmt.Println(string(record.Value), result)
}

func main() {
	producer, err := kgo.NewClient(
		kgo.SeedBrokers(os.Args[1]),
		kgo.DefaultProduceTopic(os.Args[2]),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(200*time.Millisecond),
		kgo.ProduceRequestTimeout(2*time.Second),
		kgo.RequestTimeoutOverhead(2*time.Second),
		kgo.UnknownTopicRetries(-1),
		// A load balancer without gateways closes new connections, which franz-go would take for a lack of TLS.
		kgo.AlwaysRetryEOF(),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)),
	)
	if err != nil {
		log.Fatal(err)
	}
	for {
		record := new(kgo.Record)
		if _, err := fmt.Scanln(&record.Partition, &record.Value); err != nil {
			return
		}
		producer.Produce(context.Background(), record, report)
	}
}
