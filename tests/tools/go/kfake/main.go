// Command kfake runs one broker of franz-go's in-memory Kafka on loopback, until it is killed.
//
//	kfake PORT CLEANER_BACKOFF_MS
package main

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"

	"github.com/twmb/franz-go/pkg/kfake"
)

func main() {
	if err := serve(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "kfake:", err)
		os.Exit(1)
	}
}

func serve(arguments []string) error {
	if len(arguments) != 2 {
		return errors.New("expected the arguments PORT and CLEANER_BACKOFF_MS")
	}
	port, err := strconv.Atoi(arguments[0])
	if err != nil {
		return fmt.Errorf("the port: %w", err)
	}
	cleaner := kfake.BrokerConfigs(map[string]string{"log.cleaner.backoff.ms": arguments[1]})
	cluster, err := kfake.NewCluster(kfake.Ports(port), cleaner)
	if err != nil {
		return err
	}
	defer cluster.Close()
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt)
	<-interrupted
	return nil
}
