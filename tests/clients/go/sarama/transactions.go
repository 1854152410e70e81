package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/IBM/sarama"

	"streambus/clients/records"
)

// transactional makes a producer that has ended what the one before it left open.
func transactional(bootstrap, topic string) (sarama.SyncProducer, error) {
	config := configuration("none")
	config.Producer.Transaction.ID = topic
	return sarama.NewSyncProducer([]string{bootstrap}, config)
}

func begin(producer sarama.SyncProducer, topic string, values ...string) error {
	if err := producer.BeginTxn(); err != nil {
		return err
	}
	var messages []*sarama.ProducerMessage
	for _, value := range values {
		messages = append(messages, &sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
	}
	return producer.SendMessages(messages)
}

// read returns all values that a reader of this isolation sees. A record behind them all shows where they end.
func read(bootstrap, topic string, isolation sarama.IsolationLevel) ([]string, error) {
	config := configuration("none")
	config.Consumer.IsolationLevel = isolation
	client, err := sarama.NewClient([]string{bootstrap}, config)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	producer, err := sarama.NewSyncProducerFromClient(client)
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	_, end, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic})
	if err != nil {
		return nil, err
	}
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	if err != nil {
		return nil, err
	}
	defer partition.Close()
	var values []string
	for deadline := time.After(records.Deadline); ; {
		select {
		case message := <-partition.Messages():
			if message.Value != nil {
				values = append(values, string(message.Value))
			}
			if message.Offset == end {
				return values, nil
			}
		case err := <-partition.Errors():
			return nil, err
		case <-deadline:
			return nil, fmt.Errorf("no end of the partition, after %d records", len(values))
		}
	}
}

// runTransactions does what ../../python/transactions.py says.
func runTransactions(bootstrap string) error {
	topic := records.TopicName("sarama", "transactions")
	admin, err := sarama.NewClusterAdmin([]string{bootstrap}, configuration("none"))
	if err != nil {
		return err
	}
	defer admin.Close()
	if err := admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: -1}, false); err != nil {
		return err
	}
	first, err := transactional(bootstrap, topic)
	if err != nil {
		return err
	}
	defer first.Close()
	const count, each = 20, 5
	var expected []string
	for number := range count {
		var values []string
		for i := range each {
			values = append(values, fmt.Sprintf("%d-%d", number, i))
		}
		if err := begin(first, topic, values...); err != nil {
			return err
		}
		offsets := map[string][]*sarama.PartitionOffsetMetadata{topic: {{Partition: 0, Offset: int64(number), LeaderEpoch: -1}}}
		if err := first.AddOffsetsToTxn(offsets, topic); err != nil {
			return err
		}
		end := first.AbortTxn
		if number%3 != 1 {
			end, expected = first.CommitTxn, append(expected, values...)
		}
		if err := end(); err != nil {
			return fmt.Errorf("end of transaction %d: %w", number, err)
		}
	}
	if committed, err := read(bootstrap, topic, sarama.ReadCommitted); err != nil || !slices.Equal(committed, expected) {
		return fmt.Errorf("committed are %v: %w", committed, err)
	}
	if every, err := read(bootstrap, topic, sarama.ReadUncommitted); err != nil || len(every) != count*each {
		return fmt.Errorf("%d of %d records: %w", len(every), count*each, err)
	}
	offsets, err := admin.ListConsumerGroupOffsets(topic, map[string][]int32{topic: {0}})
	if err != nil {
		return err
	}
	if block := offsets.GetBlock(topic, 0); block == nil || block.Offset != 18 {
		return fmt.Errorf("offset of the last committed transaction: %+v", block)
	}

	if err := begin(first, topic, "fenced"); err != nil {
		return err
	}
	second, err := transactional(bootstrap, topic)
	if err != nil {
		return err
	}
	defer second.Close()
	if err := begin(second, topic, "last"); err != nil {
		return err
	}
	if err := second.CommitTxn(); err != nil {
		return err
	}
	if err := first.CommitTxn(); !errors.Is(err, sarama.ErrProducerFenced) && !errors.Is(err, sarama.ErrInvalidProducerEpoch) {
		return fmt.Errorf("the first producer of a transactional id ended its transaction with %w", err)
	}
	if committed, err := read(bootstrap, topic, sarama.ReadCommitted); err != nil || !slices.Equal(committed, append(expected, "last")) {
		return fmt.Errorf("committed at the end are %v: %w", committed, err)
	}
	return nil
}
