package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func readFranz(limit context.Context, asked query, seen *view) error {
	isolation := kgo.ReadUncommitted()
	if asked.committed {
		isolation = kgo.ReadCommitted()
	}
	start := map[string]map[int32]kgo.Offset{asked.Topic: {asked.Partition: kgo.NewOffset().AtStart()}}
	client, err := kgo.NewClient(kgo.SeedBrokers(asked.bootstrap), kgo.FetchIsolationLevel(isolation), kgo.ConsumePartitions(start))
	if err != nil {
		return err
	}
	defer client.Close()
	for seen.next <= asked.Last {
		fetches := client.PollFetches(limit)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, one := range fetches.Records() {
			seen.add(one.Offset, one.Timestamp, one.Key, one.Value, append([]kgo.RecordHeader{}, one.Headers...))
		}
	}
	return seen.search(asked.Times, func(at int64) (int64, error) {
		request, partition := kmsg.NewListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition, partition.Timestamp = asked.Partition, at
		request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: asked.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
		response, err := request.RequestWith(limit, client)
		if err != nil {
			return 0, err
		}
		found := response.Topics[0].Partitions[0]
		return found.Offset, kerr.ErrorForCode(found.ErrorCode)
	})
}
