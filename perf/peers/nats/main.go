// Writes records of 1 KiB to NATS JetStream, and prints one figure: the median microseconds of a single request, or
// the MB/s of bulk writes. Only acknowledged records count, and the streams must hold all of them afterwards.
package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"log"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/jetstreamext"
)

const (
	recordBytes = 1024
	// The server writes a stream on one thread, so bulk needs several.
	bulkStreams = 4
	// The records that wait for their acknowledgements, and the server's limit for an atomic batch.
	windowRecords = 1000
)

var (
	address  = flag.String("address", "", "the server, as HOST:PORT")
	work     = flag.String("work", "request", "request or bulk")
	isSynced = flag.Bool("synced", false, "whether the server syncs before it acknowledges")
	duration = flag.Duration("duration", 2*time.Second, "of the measurement, and of its warm-up")
	record   = make([]byte, recordBytes)
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A writer has a connection and a stream of its own.
type writer struct {
	client       jetstream.JetStream
	stream       jetstream.Stream
	subject      string
	acknowledged uint64
}

func newWriter(name string, config jetstream.StreamConfig) *writer {
	connection, err := nats.Connect(*address)
	check(err)
	client, err := jetstream.New(connection)
	check(err)
	config.Name = name
	config.Subjects = []string{name}
	config.Storage = jetstream.FileStorage
	stream, err := client.CreateStream(context.Background(), config)
	check(err)
	return &writer{client: client, stream: stream, subject: name}
}

func (w *writer) verify() {
	info, err := w.stream.Info(context.Background())
	check(err)
	if info.State.Msgs != w.acknowledged {
		log.Fatalf("%s has %d of %d acknowledged records", w.subject, info.State.Msgs, w.acknowledged)
	}
}

// medianRequest sends one record at a time.
func (w *writer) medianRequest() time.Duration {
	var latencies []time.Duration
	for end := time.Now().Add(*duration); time.Now().Before(end); w.acknowledged++ {
		began := time.Now()
		_, err := w.client.Publish(context.Background(), w.subject, record)
		check(err)
		latencies = append(latencies, time.Since(began))
	}
	slices.Sort(latencies)
	return latencies[len(latencies)/2]
}

// A bulkMethod writes until the end, and returns the number of its records once all are acknowledged.
type bulkMethod func(w *writer, end time.Time) uint64

func (w *writer) writeAsynchronously(end time.Time) (count uint64) {
	answers := make(chan jetstream.PubAckFuture, windowRecords)
	go func() {
		defer close(answers)
		for time.Now().Before(end) {
			answer, err := w.client.PublishAsync(w.subject, record)
			check(err)
			answers <- answer
		}
	}()
	for answer := range answers {
		select {
		case err := <-answer.Err():
			check(err)
		case <-answer.Ok():
			count++
		}
	}
	return count
}

func (w *writer) writeFastBatch(end time.Time) (count uint64) {
	batch, err := jetstreamext.NewFastPublisher(w.client, jetstreamext.FastPublishFlowControl{
		Flow: windowRecords / 2, MaxOutstandingAcks: 2, AckTimeout: time.Minute})
	check(err)
	for time.Now().Before(end) {
		_, err = batch.Add(w.subject, record)
		check(err)
		count++
	}
	_, err = batch.Commit(context.Background(), w.subject, record)
	check(err)
	return count + 1
}

func (w *writer) writeAtomicBatches(end time.Time) (count uint64) {
	for time.Now().Before(end) {
		batch, err := jetstreamext.NewBatchPublisher(w.client)
		check(err)
		for range windowRecords - 1 {
			check(batch.Add(w.subject, record))
		}
		_, err = batch.Commit(context.Background(), w.subject, record)
		check(err)
		count += windowRecords
	}
	return count
}

// megabytesPerSecond lets all writers use a method at once.
func megabytesPerSecond(writers []*writer, method bulkMethod, length time.Duration) float64 {
	began := time.Now()
	counts := make([]uint64, len(writers))
	var group sync.WaitGroup
	for index, w := range writers {
		group.Go(func() { counts[index] = method(w, began.Add(length)) })
	}
	group.Wait()
	seconds := time.Since(began).Seconds()
	var total uint64
	for index, w := range writers {
		w.acknowledged += counts[index]
		total += counts[index]
	}
	return float64(total) * recordBytes / 1e6 / seconds
}

func measureRequests() float64 {
	w := newWriter("request", jetstream.StreamConfig{})
	defer w.verify()
	w.medianRequest() // The warm-up.
	return w.medianRequest().Seconds() * 1e6
}

// measureBulk tries each method during the warm-up, and measures the fastest.
func measureBulk() float64 {
	config := jetstream.StreamConfig{AllowBatchPublish: true}
	methods := []bulkMethod{(*writer).writeAsynchronously, (*writer).writeFastBatch}
	if *isSynced {
		config.AllowAtomicPublish = true
		methods = append(methods, (*writer).writeAtomicBatches)
	} else {
		// The server then acknowledges from its own memory, which excludes atomic batches.
		config.PersistMode = jetstream.AsyncPersistMode
	}
	var writers []*writer
	for index := range bulkStreams {
		w := newWriter(fmt.Sprintf("bulk-%d", index), config)
		defer w.verify()
		writers = append(writers, w)
	}
	var rates []float64
	for _, method := range methods {
		rates = append(rates, megabytesPerSecond(writers, method, *duration/time.Duration(len(methods))))
	}
	fastest := methods[slices.Index(rates, slices.Max(rates))]
	return megabytesPerSecond(writers, fastest, *duration)
}

func main() {
	flag.Parse()
	rand.Read(record)
	if *work == "bulk" {
		fmt.Println(measureBulk())
	} else {
		fmt.Println(measureRequests())
	}
}
