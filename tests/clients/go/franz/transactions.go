package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"streambus/clients/records"
)

const (
	copies = 100
	// Records of a transaction.
	copiedAtOnce = 5
)

// copyAll copies a topic into another, a few records in each transaction, with the offset of its group. Every third one is
// aborted: what it has read comes again. Returns how many records it has written.
func copyAll(ctx context.Context, bootstrap, from, to string) (written int, err error) {
	session, err := newSession(kgo.SeedBrokers(bootstrap), kgo.TransactionalID(to), kgo.ConsumerGroup(to),
		kgo.ConsumeTopics(from), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		return 0, err
	}
	defer session.Close()
	for number, copied := 0, 0; copied < copies; number++ {
		fetches := session.PollRecords(ctx, copiedAtOnce)
		if err := fetches.Err(); err != nil {
			return 0, fmt.Errorf("after %d copies: %w", copied, err)
		}
		if err := session.Begin(); err != nil {
			return 0, err
		}
		var batch []*kgo.Record
		fetches.EachRecord(func(r *kgo.Record) { batch = append(batch, &kgo.Record{Topic: to, Value: r.Value}) })
		if err := session.ProduceSync(ctx, batch...).FirstErr(); err != nil {
			return 0, err
		}
		written += len(batch)
		commit := number%3 != 1
		if committed, err := session.End(ctx, kgo.TransactionEndTry(commit)); err != nil || committed != commit {
			return 0, fmt.Errorf("transaction %d: committed %v, wanted %v: %w", number, committed, commit, err)
		}
		if commit {
			copied += len(batch)
		}
	}
	return written, nil
}

// read returns all values that a reader of this isolation sees.
func read(ctx context.Context, admin *kadm.Client, bootstrap, topic string, isolation kgo.IsolationLevel) ([]string, error) {
	// Not the last stable offset: a commit is answered before its marker is written.
	ends, err := admin.ListEndOffsets(ctx, topic)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		return nil, err
	}
	end, _ := ends.Lookup(topic, 0)
	// The marker of the last transaction is the last record.
	client, err := newClient(kgo.SeedBrokers(bootstrap), kgo.FetchIsolationLevel(isolation), kgo.KeepControlRecords(),
		kgo.FetchMaxWait(100*time.Millisecond), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	var values []string
	for next := int64(0); next < end.Offset; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, fmt.Errorf("at %d of %d: %w", next, end.Offset, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			if !r.Attrs.IsControl() {
				values = append(values, string(r.Value))
			}
		})
	}
	return values, nil
}

// stableOffsets returns the offsets of a group once no transaction has any pending.
func stableOffsets(ctx context.Context, admin *kadm.Client, group string) (kadm.OffsetResponses, error) {
	for ; ; time.Sleep(50 * time.Millisecond) {
		offsets, err := admin.FetchOffsets(kadm.RequireStable(ctx), group)
		if !errors.Is(errors.Join(err, offsets.Error()), kerr.UnstableOffsetCommit) {
			return offsets, err
		}
	}
}

// takeOver lets a second producer have the transactional id of the first, which must learn it.
func takeOver(ctx context.Context, bootstrap, topic string) error {
	var producers [2]*kgo.Client
	for i, value := range []string{"fenced", "last"} {
		producer, err := newClient(kgo.SeedBrokers(bootstrap), kgo.TransactionalID(topic))
		if err != nil {
			return err
		}
		defer producer.Close()
		if err := producer.BeginTransaction(); err != nil {
			return err
		}
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr(); err != nil {
			return err
		}
		producers[i] = producer
	}
	if err := producers[1].EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}
	err := producers[0].EndTransaction(ctx, kgo.TryCommit)
	if !errors.Is(err, kerr.ProducerFenced) && !errors.Is(err, kerr.InvalidProducerEpoch) {
		return fmt.Errorf("the first producer of a transactional id ended its transaction with %w", err)
	}
	return nil
}

func runTransactions(bootstrap string) error {
	ctx, cancel := context.WithTimeout(context.Background(), records.Deadline)
	defer cancel()
	client, err := newClient(kgo.SeedBrokers(bootstrap))
	if err != nil {
		return err
	}
	defer client.Close()
	admin, from, to := kadm.NewClient(client), records.TopicName("franz", "from"), records.TopicName("franz", "to")
	created, err := admin.CreateTopics(ctx, 1, -1, nil, from, to)
	if err == nil {
		err = created.Error()
	}
	if err != nil {
		return err
	}
	var wanted []string
	var all []*kgo.Record
	for i := range copies {
		wanted = append(wanted, fmt.Sprint(i))
		all = append(all, &kgo.Record{Topic: from, Value: []byte(wanted[i])})
	}
	if err := client.ProduceSync(ctx, all...).FirstErr(); err != nil {
		return err
	}
	written, err := copyAll(ctx, bootstrap, from, to)
	if err != nil {
		return err
	}
	if committed, err := read(ctx, admin, bootstrap, to, kgo.ReadCommitted()); err != nil || !slices.Equal(committed, wanted) {
		return fmt.Errorf("committed are %v: %w", committed, err)
	}
	if every, err := read(ctx, admin, bootstrap, to, kgo.ReadUncommitted()); err != nil || len(every) != written {
		return fmt.Errorf("%d records, %d were written: %w", len(every), written, err)
	}
	offsets, err := stableOffsets(ctx, admin, to)
	if at, found := offsets.Lookup(from, 0); err != nil || !found || at.At != copies {
		return fmt.Errorf("the group has committed %+v: %w", at, err)
	}
	if err := takeOver(ctx, bootstrap, to); err != nil {
		return err
	}
	if committed, err := read(ctx, admin, bootstrap, to, kgo.ReadCommitted()); err != nil || !slices.Equal(committed, append(wanted, "last")) {
		return fmt.Errorf("committed at the end are %v: %w", committed, err)
	}
	return nil
}
