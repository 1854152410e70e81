// franz-go's sequencer.
// lib/sequencers.py describes the arguments and the output.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	first, err := strconv.Atoi(os.Args[3])
	must(err)
	count, err := strconv.Atoi(os.Args[4])
	must(err)
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.DefaultProduceTopic(os.Args[2]),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedRecords(20), kgo.ProducerLinger(0),
		kgo.ProducerBatchMaxBytes(512))
	must(err)
	defer client.Close()
	var hasFailed atomic.Bool
	ctx := context.Background()
	send := func(header string, offset int) {
		headers := []kgo.RecordHeader{{Key: header, Value: []byte(strconv.Itoa(offset))}}
		client.Produce(ctx, &kgo.Record{Value: make([]byte, 200), Headers: headers}, func(record *kgo.Record, err error) {
			if err == nil {
				fmt.Println(offset, record.Offset)
			} else if hasFailed.Store(true); errors.Is(err, kerr.OffsetOutOfRange) {
				fmt.Println(offset, "fenced")
			} else {
				fmt.Println(offset, err)
			}
		})
	}
	send("streambus-at", first)
	must(client.Flush(ctx))
	_, _ = os.Stdin.Read(make([]byte, 1))
	for offset := first + 1; offset < first+count && !hasFailed.Load(); offset++ {
		send("streambus-next", offset)
	}
	must(client.Flush(ctx))
}
