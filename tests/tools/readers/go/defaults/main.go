// Sarama or kafka-go with their default settings; see tests/tools/defaults/README.md.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/plain"
)

var isStopped atomic.Bool

func main() {
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1))
		isStopped.Store(true)
	}()
	if os.Args[2] == "sarama" {
		runSarama(os.Args[1:2], os.Args[2])
	} else {
		runKafkaGo(os.Args[1:2], os.Args[2])
	}
}

func check(err error) {
	if err != nil {
		fmt.Printf("error %q\n", err)
		os.Exit(1)
	}
}

// security returns the settings of TLS, or nil, and the login.
func security() (*tls.Config, plain.Mechanism) {
	file, isSecured := os.LookupEnv("LIVE_AUTHORITY")
	if !isSecured {
		return nil, plain.Mechanism{}
	}
	authority, err := os.ReadFile(file)
	check(err)
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(authority)
	return &tls.Config{RootCAs: trusted}, plain.Mechanism{Username: os.Getenv("LIVE_USER"), Password: os.Getenv("LIVE_PASSWORD")}
}

type reader struct{}

func (reader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (reader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (reader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		fmt.Printf("read %d %s\n", record.Partition, record.Value)
		session.MarkMessage(record, "")
	}
	return nil
}

func runSarama(brokers []string, name string) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if trust, login := security(); trust != nil {
		config.Net.TLS.Enable, config.Net.TLS.Config = true, trust
		config.Net.SASL.Enable, config.Net.SASL.User, config.Net.SASL.Password = true, login.Username, login.Password
	}
	producer, err := sarama.NewAsyncProducer(brokers, config)
	check(err)
	go func() {
		count := 0
		for ; !isStopped.Load(); count++ {
			select {
			case producer.Input() <- &sarama.ProducerMessage{Topic: name, Value: sarama.StringEncoder(strconv.Itoa(count))}:
			case failure := <-producer.Errors():
				check(failure)
			}
			time.Sleep(50 * time.Millisecond)
		}
		check(producer.Close())
		fmt.Println("wrote", count)
	}()
	group, err := sarama.NewConsumerGroup(brokers, name, config)
	check(err)
	check(group.Consume(context.Background(), []string{name}, reader{}))
	fmt.Println("error its session has ended")
}

func runKafkaGo(brokers []string, name string) {
	if trust, login := security(); trust != nil {
		transport := kafka.DefaultTransport.(*kafka.Transport)
		transport.TLS, transport.SASL = trust, login
		kafka.DefaultDialer.TLS, kafka.DefaultDialer.SASLMechanism = trust, login
	}
	go func() {
		writer, count := &kafka.Writer{Addr: kafka.TCP(brokers...), Topic: name}, 0
		for !isStopped.Load() {
			// A call waits a second for its batches to fill.
			records := make([]kafka.Message, 20)
			for place := range records {
				records[place].Value = []byte(strconv.Itoa(count))
				count++
			}
			check(writer.WriteMessages(context.Background(), records...))
		}
		check(writer.Close())
		fmt.Println("wrote", count)
	}()
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, GroupID: name, Topic: name})
	for {
		record, err := reader.ReadMessage(context.Background())
		check(err)
		fmt.Printf("read %d %s\n", record.Partition, record.Value)
	}
}
