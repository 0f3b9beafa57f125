package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"tidelog/conformance/agent"
)

type shareMember struct {
	kgo *kgo.Client
	// held has the records of the last poll.
	held []*kgo.Record
	// The mutex guards failed, which kgo's callback fills.
	mutex  sync.Mutex
	failed map[int32]error
}

var ackStatuses = map[string]kgo.AckStatus{
	"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject, "renew": kgo.AckRenew,
}

func (c *client) JoinShare(group, topic string, recordsMax *int32) (agent.ShareMember, error) {
	m := &shareMember{failed: map[int32]error{}}
	opts := []kgo.Opt{
		kgo.ShareGroup(group),
		kgo.ConsumeTopics(topic),
		// As in the other libraries. Acknowledgements wait for the fetch that is under way.
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.ShareAckCallback(m.acknowledged),
	}
	if recordsMax != nil {
		opts = append(opts, kgo.ShareMaxRecords(*recordsMax), kgo.ShareMaxRecordsStrict())
	}
	opened, err := c.open(opts...)
	m.kgo = opened
	return m, err
}

func (m *shareMember) acknowledged(_ *kgo.Client, results kgo.ShareAckResults) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	for _, result := range results {
		if result.Err != nil {
			m.failed[result.Partition] = result.Err
		}
	}
}

func (m *shareMember) Poll(ctx context.Context) (records []agent.SharedRecord, err error) {
	fetches := m.kgo.PollFetches(ctx)
	m.held = fetches.Records()
	for _, record := range m.held {
		records = append(records, agent.SharedRecord{
			Partition: record.Partition, Offset: record.Offset, Value: string(record.Value), DeliveryCount: record.DeliveryCount(),
		})
	}
	// Records are never dropped for an error beside them: the next poll would accept them.
	if err := fetches.Err(); len(records) == 0 && !errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	return records, nil
}

func (m *shareMember) Acknowledge(ctx context.Context, acknowledgements []agent.Acknowledgement) (map[int32]error, error) {
	for _, each := range acknowledgements {
		isHeld := false
		for _, record := range m.held {
			if record.Partition == each.Partition && record.Offset == each.Offset {
				record.Ack(ackStatuses[each.Type])
				isHeld = true
			}
		}
		if !isHeld {
			return nil, fmt.Errorf("the last poll did not return offset %d of partition %d", each.Offset, each.Partition)
		}
	}
	err := m.kgo.FlushAcks(ctx)
	m.mutex.Lock()
	defer m.mutex.Unlock()
	failed := m.failed
	m.failed = map[int32]error{}
	return failed, err
}

func (m *shareMember) Leave() {
	m.kgo.Close()
}
