// Reads as a member of a group with franz-go's defaults: BOOTSTRAP TOPIC GROUP classic|consumer.
// Prints each value with "ok" once its offset is committed, and "error" with each failure.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	options := []kgo.Opt{
		kgo.SeedBrokers(os.Args[1]),
		kgo.ConsumeTopics(os.Args[2]),
		kgo.ConsumerGroup(os.Args[3]),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)),
	}
	if os.Args[4] == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	member, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := member.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			fmt.Println("error", err)
		}
		fetches.EachRecord(func(record *kgo.Record) {
			if err := member.CommitRecords(context.Background(), record); err != nil {
				fmt.Println("error", err)
			} else {
				fmt.Println(string(record.Value), "ok")
			}
		})
	}
}
