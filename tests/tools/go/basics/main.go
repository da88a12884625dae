// Executes a basic action of tests/compat/README.md with franz-go: BOOTSTRAP TOPIC PARTITION ACTION ARGUMENT.
package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	topic, partition := os.Args[2], int32(must(strconv.Atoi(os.Args[3])))
	action, argument := os.Args[4], os.Args[5]
	if action == "read" {
		start := map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().AtStart()}}
		read(ctx, connect(kgo.ConsumePartitions(start)), must(strconv.Atoi(argument)))
		return
	}
	producer := connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if action == "new" {
		must(kadm.NewClient(producer).CreateTopic(ctx, 1, 3, nil, topic))
	}
	show(must(producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte(argument)}).First()))
	if action == "new" {
		member := connect(kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
		read(ctx, member, 1)
		must(member, member.CommitUncommittedOffsets(ctx)).Close()
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(os.Args[1]), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...))
}

func read(ctx context.Context, consumer *kgo.Client, count int) {
	for count > 0 {
		fetched := consumer.PollRecords(ctx, count)
		must(fetched, fetched.Err()).EachRecord(show)
		count -= fetched.NumRecords()
	}
}

func show(record *kgo.Record) {
	fmt.Println(record.Offset, base64.StdEncoding.EncodeToString(record.Value))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
