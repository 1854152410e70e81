package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func franzClient(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(server))...))
}

func runFranz() {
	switch ctx := context.Background(); action {
	case "delete":
		check(must(kadm.NewClient(franzClient()).DeleteGroup(ctx, group)).Err)
	case "transact":
		check(franzClient(kgo.TransactionalID(group), kgo.TransactionTimeout(timeout)).BeginTransaction())
	case "commit":
		var offsets kadm.Offsets
		offsets.Add(kadm.Offset{Topic: topic, Metadata: strings.Repeat("m", amount)})
		check(kadm.NewClient(franzClient()).CommitAllOffsets(ctx, group, offsets))
	default:
		franzConsume()
	}
}

func franzConsume() {
	options := map[string][]kgo.Opt{
		"eager":       {kgo.Balancers(kgo.RangeBalancer())},
		"cooperative": {kgo.Balancers(kgo.CooperativeStickyBalancer())},
		"consumer":    {kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer()},
	}[protocol]
	if instance != "" {
		options = append(options, kgo.InstanceID(instance))
	}
	if action == "show" {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client := franzClient(append(options, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.SessionTimeout(timeout),
		kgo.HeartbeatInterval(heartbeatInterval), kgo.AutoCommitInterval(commitInterval), kgo.FetchMaxWait(commitInterval))...)
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	go func() { fmt.Scanln(); stop() }()
	for fetches := client.PollFetches(ctx); ctx.Err() == nil; fetches = client.PollFetches(ctx) {
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { report(record.Partition, record.Offset, record.Key, record.Value) })
	}
}
