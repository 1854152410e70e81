// The load of perf/views: a feed of 3,000 symbols in one partition, and 100 readers that want 20 symbols each.
//
//	feed create  SERVER TOPIC views|base        creates the topic, and with `views` a view for each reader
//	feed fill    SERVER TOPIC RECORDS CODEC     writes as fast as it can
//	feed produce SERVER TOPIC RECORDS RATE      writes on a schedule, and prints the p99 in milliseconds
//	feed read    SERVER TOPIC RECORDS views|base
//
// `read` prints a line once it has prepared, and begins after a line of input. It ends with its CPU seconds since then.
// Each record follows from its offset, so a reader verifies the offset, the key and the value of all that it keeps.
package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	symbols       = 3_000
	readers       = 100
	readerSymbols = 20
	valueBytes    = 100
	// The default of Java's producer.
	batchBytes = 16 << 10
	// The latencies of this first time do not count.
	warmUp = 2 * time.Second
)

var (
	server = os.Args[2]
	topic  = os.Args[3]
	ctx    = context.Background()
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(server), kgo.DefaultProduceTopic(topic))...))
}

func name(symbol int) string { return fmt.Sprintf("S%04d", symbol) }

func viewName(reader int) string { return fmt.Sprintf("%s-%d", topic, reader) }

func symbolAt(offset int) int { return int(rand.NewPCG(uint64(offset), 1).Uint64() % symbols) }

func recordAt(offset int) *kgo.Record {
	value := make([]byte, valueBytes)
	binary.BigEndian.PutUint64(value, uint64(offset))
	binary.BigEndian.PutUint64(value[valueBytes-8:], rand.NewPCG(uint64(offset), 2).Uint64())
	return &kgo.Record{Key: []byte(name(symbolAt(offset))), Value: value}
}

// wantedBy draws the symbols of a reader, so that some symbols have several readers.
func wantedBy(reader int) []string {
	var names []string
	for _, symbol := range rand.New(rand.NewPCG(uint64(reader), 3)).Perm(symbols)[:readerSymbols] {
		names = append(names, name(symbol))
	}
	return names
}

func create(hasViews bool) {
	admin := kadm.NewClient(connect())
	must(admin.CreateTopic(ctx, 1, -1, nil, topic))
	for reader := 0; hasViews && reader < readers; reader++ {
		settings := map[string]*string{"view.of": &topic, "view.keys": new(strings.Join(wantedBy(reader), ","))}
		must(admin.CreateTopic(ctx, -1, -1, settings, viewName(reader)))
	}
}

func fill(records int, codec string) {
	codecs := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}
	client := connect(kgo.ProducerBatchMaxBytes(batchBytes), kgo.ProducerBatchCompression(codecs[codec]))
	for offset := range records {
		client.Produce(ctx, recordAt(offset), func(record *kgo.Record, err error) { must(record, err) })
	}
	must(0, client.Flush(ctx))
}

// produce is an open loop: a latency counts from the time at which the record was due.
func produce(records, rate int) {
	client := connect(kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	var latencies []time.Duration
	began := time.Now()
	for offset := range records {
		due := began.Add(time.Duration(offset) * time.Second / time.Duration(rate))
		time.Sleep(time.Until(due))
		// The client calls these one after the other.
		client.Produce(ctx, recordAt(offset), func(record *kgo.Record, err error) {
			if must(record, err); due.Sub(began) >= warmUp {
				latencies = append(latencies, time.Since(due))
			}
		})
	}
	must(0, client.Flush(ctx))
	slices.Sort(latencies)
	fmt.Println(latencies[len(latencies)*99/100].Seconds() * 1_000)
}

// follow reads until it has got all of `offsets`. Only a reader of the base may get other records.
func follow(reader int, offsets []int, usesView bool) {
	source := topic
	if usesView {
		source = viewName(reader)
	}
	wanted := map[string]bool{}
	for _, symbol := range wantedBy(reader) {
		wanted[symbol] = true
	}
	client := connect(kgo.ConsumeTopics(source), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer client.Close()
	for len(offsets) > 0 {
		fetches := client.PollFetches(ctx)
		must(0, fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			if !usesView && !wanted[string(record.Key)] {
				return
			}
			if len(offsets) == 0 || record.Offset != int64(offsets[0]) {
				log.Fatalf("reader %d of %s has got offset %d out of turn", reader, source, record.Offset)
			}
			if sent := recordAt(offsets[0]); !bytes.Equal(record.Key, sent.Key) || !bytes.Equal(record.Value, sent.Value) {
				log.Fatalf("offset %d of %s is not as it was sent", record.Offset, source)
			}
			offsets = offsets[1:]
		})
	}
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}

func read(records int, usesViews bool) {
	readersOf := map[string][]int{}
	for reader := range readers {
		for _, symbol := range wantedBy(reader) {
			readersOf[symbol] = append(readersOf[symbol], reader)
		}
	}
	var offsets [readers][]int
	for offset := range records {
		for _, reader := range readersOf[name(symbolAt(offset))] {
			offsets[reader] = append(offsets[reader], offset)
		}
	}
	fmt.Println("prepared")
	_, _ = fmt.Scanln()
	before := cpuSeconds()
	var all sync.WaitGroup
	for reader := range readers {
		all.Go(func() { follow(reader, offsets[reader], usesViews) })
	}
	all.Wait()
	fmt.Println(cpuSeconds() - before)
}

func main() {
	number := func(place int) int { return must(strconv.Atoi(os.Args[place])) }
	switch os.Args[1] {
	case "create":
		create(os.Args[4] == "views")
	case "fill":
		fill(number(4), os.Args[5])
	case "produce":
		produce(number(4), number(5))
	case "read":
		read(number(4), os.Args[5] == "views")
	default:
		log.Fatalf("%s is no action", os.Args[1])
	}
}
