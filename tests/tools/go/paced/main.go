// Does the same as python/paced.py with franz-go, whose producer is idempotent by default.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	// Each retry waits for new metadata, by default for five seconds.
	producer, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		log.Fatal(err)
	}
	var pending sync.WaitGroup
	report := func(record *kgo.Record, err error) {
		defer pending.Done()
		if err != nil {
			fmt.Println(string(record.Value), err)
		} else {
			fmt.Println(string(record.Value), record.Offset)
		}
	}
	for _, value := range os.Args[3:] {
		if value == "wait" {
			pending.Wait()
			continue
		}
		pending.Add(1)
		producer.Produce(context.Background(), &kgo.Record{Topic: os.Args[2], Value: []byte(value)}, report)
		time.Sleep(50 * time.Millisecond)
	}
}
