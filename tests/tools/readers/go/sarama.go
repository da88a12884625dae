package main

import (
	"context"
	"time"

	"github.com/IBM/sarama"
)

func readSarama(limit context.Context, asked query, seen *view) error {
	config := sarama.NewConfig()
	config.Metadata.Full = false
	config.Consumer.Return.Errors = true
	config.Consumer.MaxWaitTime = 100 * time.Millisecond
	if asked.committed {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	client, err := sarama.NewClient([]string{asked.bootstrap}, config)
	if err != nil {
		return err
	}
	defer client.Close()
	err = seen.search(asked.Times, func(at int64) (int64, error) { return client.GetOffset(asked.Topic, asked.Partition, at) })
	if err != nil {
		return err
	}
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return err
	}
	partition, err := consumer.ConsumePartition(asked.Topic, asked.Partition, sarama.OffsetOldest)
	if err != nil {
		return err
	}
	defer partition.Close()
	for seen.next <= asked.Last {
		select {
		case one := <-partition.Messages():
			var headers []sarama.RecordHeader
			for _, header := range one.Headers {
				headers = append(headers, *header)
			}
			seen.add(one.Offset, one.Timestamp, one.Key, one.Value, headers)
		case err := <-partition.Errors():
			return err
		case <-limit.Done():
			return limit.Err()
		}
	}
	return nil
}
