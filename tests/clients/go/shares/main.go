// franz-go's share consumer.
// lib/shares.py describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	options := []kgo.Opt{kgo.SeedBrokers(os.Args[1]), kgo.ShareGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[2]),
		kgo.ShareMaxRecords(7), kgo.FetchMaxWait(50 * time.Millisecond)}
	if os.Args[3] == "record_limit" {
		options = append(options, kgo.ShareMaxRecordsStrict())
	}
	left, err := strconv.Atoi(os.Args[4])
	must(err)
	client, err := kgo.NewClient(options...)
	must(err)
	defer client.Close()
	for ctx := context.Background(); left > 0; {
		fetches := client.PollFetches(ctx)
		must(fetches.Err())
		for _, record := range fetches.Records() {
			status := kgo.AckAccept
			switch value := string(record.Value); {
			case value == "reject":
				status = kgo.AckReject
			case value == "poison", value == "retry" && record.DeliveryCount() == 1:
				status = kgo.AckRelease
			case value == "slow":
				record.Ack(kgo.AckRenew)
				must(client.FlushAcks(ctx))
			}
			fmt.Println(record.Partition, record.Offset, record.DeliveryCount(), string(record.Value))
			record.Ack(status)
			left--
		}
		must(client.FlushAcks(ctx))
	}
}
