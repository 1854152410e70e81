package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/IBM/sarama"
)

func runSarama() {
	servers, config := []string{server}, sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.Consumer.Return.Errors = true
	config.Consumer.Offsets.AutoCommit.Interval = commitInterval
	switch action {
	case "delete":
		check(must(sarama.NewClusterAdmin(servers, config)).DeleteConsumerGroup(group))
	case "transact":
		config.Producer.Idempotent, config.Producer.RequiredAcks, config.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
		config.Producer.Transaction.ID, config.Producer.Transaction.Timeout = group, timeout
		must(sarama.NewAsyncProducer(servers, config))
	case "commit":
		offsets := must(sarama.NewOffsetManagerFromClient(group, must(sarama.NewClient(servers, config))))
		partition := must(offsets.ManagePartition(topic, 0))
		partition.MarkOffset(1_000_000, strings.Repeat("m", amount)) // sarama commits only an offset that advances
		check(<-partition.Errors())
	case "wide":
		saramaWide(must(sarama.NewClient(servers, config)))
	default:
		saramaConsume(config)
	}
}

// saramaWide commits all partitions in one request, fetches them in another, and counts the correct answers.
func saramaWide(client sarama.Client) {
	partitions := must(client.Partitions(topic))
	request := &sarama.OffsetCommitRequest{Version: 7, ConsumerGroup: group, ConsumerGroupGeneration: -1}
	for _, partition := range partitions {
		request.AddBlock(topic, partition, int64(partition), 0, "")
	}
	answers := must(must(client.Coordinator(group)).CommitOffset(request)).Errors[topic]
	admin := must(sarama.NewClusterAdminFromClient(client))
	offsets := must(admin.ListConsumerGroupOffsets(group, map[string][]int32{topic: partitions}))
	committed, fetched := 0, 0
	for _, partition := range partitions {
		if code, found := answers[partition]; found && code == sarama.ErrNoError {
			committed++
		}
		if block := offsets.GetBlock(topic, partition); block != nil && block.Offset == int64(partition) {
			fetched++
		}
	}
	fmt.Println("counts", committed, "committed,", fetched, "fetched")
}

func saramaConsume(config *sarama.Config) {
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if action == "show" {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	settings := &config.Consumer.Group
	settings.InstanceId, settings.Session.Timeout, settings.Heartbeat.Interval = instance, timeout, heartbeatInterval
	if protocol == "cooperative" {
		settings.Rebalance.GroupStrategies = []sarama.BalanceStrategy{sarama.NewBalanceStrategyCooperativeSticky()}
	}
	consumer := must(sarama.NewConsumerGroup([]string{server}, group, config))
	for {
		check(consumer.Consume(context.Background(), []string{topic}, printer{}))
	}
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		report(record.Partition, record.Offset, record.Key, record.Value)
		session.MarkMessage(record, "")
	}
	return nil
}
