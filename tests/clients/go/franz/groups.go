package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"streambus/clients/groups"
	"streambus/clients/records"
)

// A coordinator that assigns by itself takes no balancer, but franz-go asks for one that it stands for.
var protocols = map[string][]kgo.GroupOpt{
	"range":    {kgo.Balancers(kgo.RangeBalancer())},
	"sticky":   {kgo.Balancers(kgo.CooperativeStickyBalancer())},
	"consumer": {kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer()},
}

// member is a consumer in a group; what it was assigned is told from another goroutine.
type member struct {
	client *kgo.Client
	lock   sync.Mutex
	share  map[int32]bool
}

func join(bootstrap, topic string, protocol []kgo.GroupOpt) (groups.Member, error) {
	m := &member{share: map[int32]bool{}}
	set := func(has bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, moved map[string][]int32) {
			m.lock.Lock()
			defer m.lock.Unlock()
			for _, p := range moved[topic] {
				if has {
					m.share[p] = true
				} else {
					delete(m.share, p)
				}
			}
		}
	}
	options := []kgo.Opt{kgo.SeedBrokers(bootstrap), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic),
		kgo.DisableAutoCommit(), kgo.HeartbeatInterval(500 * time.Millisecond), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.OnPartitionsAssigned(set(true)), kgo.OnPartitionsRevoked(set(false)), kgo.OnPartitionsLost(set(false))}
	for _, option := range protocol {
		options = append(options, option)
	}
	client, err := newClient(options...)
	m.client = client
	return m, err
}

func (m *member) Poll() (got []groups.At, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	fetches := m.client.PollFetches(ctx)
	for _, wrong := range fetches.Errors() {
		if !errors.Is(wrong.Err, context.DeadlineExceeded) {
			return nil, wrong.Err
		}
	}
	fetches.EachRecord(func(r *kgo.Record) { got = append(got, groups.At{Partition: r.Partition, Offset: r.Offset}) })
	return got, nil
}

func (m *member) Partitions() (share []int32) {
	m.lock.Lock()
	defer m.lock.Unlock()
	for p := range m.share {
		share = append(share, p)
	}
	return share
}

func (m *member) Commit() error {
	return m.client.CommitUncommittedOffsets(context.Background())
}

func (m *member) Close() error {
	m.client.Close()
	return nil
}

func runGroups(bootstrap string) error {
	client, err := newClient(kgo.SeedBrokers(bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer client.Close()
	for name, protocol := range protocols {
		topic := records.TopicName("franz-group", name)
		if _, err := kadm.NewClient(client).CreateTopic(context.Background(), groups.Partitions, -1, nil, topic); err != nil {
			return err
		}
		write := func(count int) error {
			var all []*kgo.Record
			for i := range groups.Partitions * count {
				all = append(all, &kgo.Record{Topic: topic, Partition: int32(i % groups.Partitions)})
			}
			return client.ProduceSync(context.Background(), all...).FirstErr()
		}
		if err := groups.Run(func() (groups.Member, error) { return join(bootstrap, topic, protocol) }, write); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}
