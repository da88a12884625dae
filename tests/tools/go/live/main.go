// Runs applications with franz-go, as ../../live/README.md describes.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var (
	topic      = os.Args[1]
	partitions = number(os.Args[2])
	interval   = time.Duration(number(os.Args[3])) * time.Millisecond
	always     = context.Background()
)

type application struct {
	name, role, group, bootstrap string
	running                      context.Context
}

func main() {
	stops := map[string]context.CancelFunc{}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		if len(words) == 1 {
			stops[words[0]]()
			continue
		}
		running, stop := context.WithCancel(always)
		stops[words[0]] = stop
		go application{words[0], words[1], words[2], words[3], running}.supervise()
	}
}

func number(text string) int {
	parsed, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	return parsed
}

func (a application) supervise() {
	for ; a.running.Err() == nil; time.Sleep(interval) {
		switch a.role {
		case "produce":
			a.check(a.produce())
		case "copy":
			a.check(a.copy())
		default:
			a.check(a.consume())
		}
	}
	fmt.Println(a.name, "ended")
}

func (a application) check(err error) {
	if err != nil && (a.running.Err() == nil || !errors.Is(err, context.Canceled)) {
		fmt.Printf("%s error %q\n", a.name, err)
	}
}

func (a application) report(record *kgo.Record) {
	fmt.Println(a.name, "record", record.Partition, record.Offset, string(record.Value))
}

func (a application) options(more ...kgo.Opt) []kgo.Opt {
	prefix := func() string { return time.Now().Format("15:04:05.000 ") + a.name + " " }
	if authority, err := os.ReadFile(os.Getenv("LIVE_AUTHORITY")); err == nil {
		trusted := x509.NewCertPool()
		trusted.AppendCertsFromPEM(authority)
		user, err := os.ReadFile("user")
		a.check(err)
		login := scram.Auth{User: string(user), Pass: "secret"}.AsSha512Mechanism()
		more = append(more, kgo.DialTLSConfig(&tls.Config{RootCAs: trusted}), kgo.SASL(login))
	} else {
		// A load balancer without gateways closes new connections.
		more = append(more, kgo.AlwaysRetryEOF(), kgo.SASL(plain.Auth{User: "limited", Pass: "secret"}.AsMechanism()))
	}
	return append(more,
		kgo.SeedBrokers(strings.Split(a.bootstrap, ",")...),
		kgo.ClientID(a.name),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, prefix)),
	)
}

func (a application) member(more ...kgo.Opt) []kgo.Opt {
	if strings.HasPrefix(a.role, "static") {
		more = append(more, kgo.InstanceID(a.name))
	}
	if strings.HasSuffix(a.role, "consumer") {
		more = append(more, kgo.ServerSideBalancer())
	} else if a.role != "cooperative" {
		more = append(more, kgo.Balancers(kgo.RangeBalancer()))
	}
	return append(a.options(more...),
		kgo.ConsumerGroup(a.group),
		kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMinBytes(100_000),
		kgo.FetchMaxWait(interval),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, added map[string][]int32) {
			fmt.Println(a.name, "assigned", len(added[topic]))
		}),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, lost map[string][]int32) {
			if len(lost[topic]) > 0 {
				a.check(fmt.Errorf("lost %v", lost))
			}
		}),
	)
}

func (a application) produce() error {
	client, err := kgo.NewClient(a.options()...)
	if err != nil {
		return err
	}
	defer client.Close()
	for round := 0; a.running.Err() == nil; round++ {
		for partition := range partitions {
			record := kgo.KeyStringRecord(strconv.Itoa(partition), fmt.Sprintf(`{"id":%q,"round":%d}`, a.name, round))
			record.Topic, record.Partition = topic, int32(partition)
			client.Produce(always, record, func(stored *kgo.Record, err error) {
				if a.check(err); err == nil {
					a.report(stored)
				}
			})
		}
		time.Sleep(interval)
	}
	return client.Flush(always)
}

func (a application) consume() error {
	client, err := kgo.NewClient(a.member(kgo.AutoCommitMarks(), kgo.BlockRebalanceOnPoll())...)
	if err != nil {
		return err
	}
	defer client.Close()
	for a.running.Err() == nil {
		fetches := client.PollFetches(a.running)
		a.check(fetches.Err())
		fetches.EachRecord(a.report)
		client.MarkCommitRecords(fetches.Records()...)
		if a.role == "eager" {
			a.check(client.CommitMarkedOffsets(always))
		}
		client.AllowRebalance()
	}
	return nil
}

func (a application) copy() error {
	session, err := kgo.NewGroupTransactSession(a.member(kgo.TransactionalID(a.group))...)
	if err != nil {
		return err
	}
	defer session.Close()
	for ; ; time.Sleep(2 * interval) {
		fetches := session.PollFetches(a.running)
		if err := errors.Join(fetches.Err(), session.Begin()); err != nil {
			return err
		}
		var copies []*kgo.Record
		for _, one := range fetches.Records() {
			copies = append(copies, &kgo.Record{Topic: a.group, Partition: one.Partition, Key: one.Key, Value: one.Value})
		}
		failure := session.ProduceSync(always, copies...).FirstErr()
		committed, err := session.End(always, failure == nil)
		if err != nil || !committed && len(copies) > 0 {
			return errors.Join(errors.New("the transaction was not committed"), failure, err)
		}
		fetches.EachRecord(a.report)
	}
}
