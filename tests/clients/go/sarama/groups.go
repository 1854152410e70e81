package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/IBM/sarama"

	"streambus/clients/groups"
	"streambus/clients/records"
)

// member is a consumer in a group: sarama calls it with each session, and hands it records in goroutines of its own.
type member struct {
	group    sarama.ConsumerGroup
	topic    string
	messages chan *sarama.ConsumerMessage
	stop     context.CancelFunc
	stopped  chan struct{}
	lock     sync.Mutex
	session  sarama.ConsumerGroupSession // nil between sessions
}

func join(bootstrap, topic string, strategy sarama.BalanceStrategy) (groups.Member, error) {
	config := configuration("none")
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Enable = false
	config.Consumer.Group.Heartbeat.Interval = 500 * time.Millisecond
	config.Consumer.Group.Rebalance.GroupStrategies = []sarama.BalanceStrategy{strategy}
	group, err := sarama.NewConsumerGroup([]string{bootstrap}, topic, config)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	m := &member{group: group, topic: topic, messages: make(chan *sarama.ConsumerMessage), stop: stop, stopped: make(chan struct{})}
	go func() {
		defer close(m.stopped)
		// It returns at each rebalance.
		for ctx.Err() == nil && group.Consume(ctx, []string{topic}, m) == nil {
		}
	}()
	return m, nil
}

// Setup begins a session.
func (m *member) Setup(session sarama.ConsumerGroupSession) error {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.session = session
	return nil
}

// Cleanup ends it.
func (m *member) Cleanup(sarama.ConsumerGroupSession) error {
	return m.Setup(nil)
}

// ConsumeClaim hands on the records of one partition.
func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		select {
		case m.messages <- message:
		case <-session.Context().Done():
			return nil
		}
	}
	return nil
}

func (m *member) current() sarama.ConsumerGroupSession {
	m.lock.Lock()
	defer m.lock.Unlock()
	return m.session
}

func (m *member) Poll() (got []groups.At, err error) {
	for moment := time.After(100 * time.Millisecond); ; {
		select {
		case message := <-m.messages:
			if session := m.current(); session != nil {
				session.MarkMessage(message, "")
			}
			got = append(got, groups.At{Partition: message.Partition, Offset: message.Offset})
		case err := <-m.group.Errors():
			return nil, err
		case <-moment:
			return got, nil
		}
	}
}

func (m *member) Partitions() []int32 {
	if session := m.current(); session != nil {
		return session.Claims()[m.topic]
	}
	return nil
}

func (m *member) Commit() error {
	m.current().Commit()
	return nil
}

func (m *member) Close() error {
	m.stop()
	<-m.stopped
	return m.group.Close()
}

func runGroups(bootstrap string) error {
	client, err := sarama.NewClient([]string{bootstrap}, configuration("none"))
	if err != nil {
		return err
	}
	defer client.Close()
	admin, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		return err
	}
	for _, strategy := range []sarama.BalanceStrategy{sarama.NewBalanceStrategyRange(), sarama.NewBalanceStrategySticky()} {
		topic := records.TopicName("sarama-group", strategy.Name())
		if err := admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: groups.Partitions, ReplicationFactor: -1}, false); err != nil {
			return err
		}
		written := int64(0)
		write := func(count int) error {
			var all []records.Record
			for i := range groups.Partitions * count {
				all = append(all, records.Record{Partition: int32(i % groups.Partitions), Offset: written + int64(i/groups.Partitions),
					TimestampMs: time.Now().UnixMilli()})
			}
			written += int64(count)
			return produce(client, topic, all)
		}
		if err := groups.Run(func() (groups.Member, error) { return join(bootstrap, topic, strategy) }, write); err != nil {
			return fmt.Errorf("%s: %w", strategy.Name(), err)
		}
	}
	return nil
}
