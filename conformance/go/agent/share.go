package agent

import (
	"context"
	"fmt"
)

// Sharing is a Client whose library has share consumers.
type Sharing interface {
	// JoinShare returns at once. With recordsMax, the broker is asked for at most so many records at a time.
	JoinShare(group, topic string, recordsMax *int32) (ShareMember, error)
}

// ShareMember is a member of a share group. It polls and acknowledges only when it is asked to.
type ShareMember interface {
	// Poll returns the next records, or none when the context is over.
	Poll(ctx context.Context) ([]SharedRecord, error)
	// Acknowledge waits for the broker's response, and returns the errors by partition.
	Acknowledge(ctx context.Context, acknowledgements []Acknowledgement) (map[int32]error, error)
	Leave()
}

type SharedRecord struct {
	Partition     int32  `json:"partition"`
	Offset        int64  `json:"offset"`
	Value         string `json:"value"`
	DeliveryCount int32  `json:"deliveryCount"`
}

type Acknowledgement struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Type      string `json:"type"`
}

type shareJoinRequest struct {
	Group      string `json:"group"`
	Topic      string `json:"topic"`
	RecordsMax *int32 `json:"recordsMax"`
}

type sharePollRequest struct {
	Member    string `json:"member"`
	TimeoutMs int    `json:"timeoutMs"`
}

type shareAcknowledgeRequest struct {
	Member           string            `json:"member"`
	Acknowledgements []Acknowledgement `json:"acknowledgements"`
}

func (talk *session) shareJoin(_ context.Context, ask shareJoinRequest) (any, error) {
	sharing, can := talk.client.(Sharing)
	if !can {
		return nil, Unsupported(talk.name + " has no share consumer")
	}
	joined, err := sharing.JoinShare(ask.Group, ask.Topic, ask.RecordsMax)
	if err != nil {
		return nil, err
	}
	talk.joined++
	name := fmt.Sprintf("sharer-%d", talk.joined)
	talk.sharers[name] = joined
	return map[string]string{"member": name}, nil
}

func (talk *session) sharePoll(ctx context.Context, ask sharePollRequest) (any, error) {
	member, err := talk.sharer(ask.Member)
	if err != nil {
		return nil, err
	}
	records, err := member.Poll(ctx)
	return map[string]any{"records": append([]SharedRecord{}, records...)}, err
}

func (talk *session) shareAcknowledge(ctx context.Context, ask shareAcknowledgeRequest) (any, error) {
	member, err := talk.sharer(ask.Member)
	if err != nil {
		return nil, err
	}
	failed, err := member.Acknowledge(ctx, ask.Acknowledgements)
	failures := []map[string]any{}
	for partition, failure := range failed {
		failures = append(failures, map[string]any{"partition": partition, "code": failureOf(failure).Code})
	}
	return map[string]any{"failures": failures}, err
}

func (talk *session) shareLeave(_ context.Context, ask memberRequest) (any, error) {
	member, err := talk.sharer(ask.Member)
	if err != nil {
		return nil, err
	}
	delete(talk.sharers, ask.Member)
	member.Leave()
	return nothing{}, nil
}

func (talk *session) sharer(name string) (ShareMember, error) {
	if member, has := talk.sharers[name]; has {
		return member, nil
	}
	return nil, Failure{"CLIENT", "no member " + name}
}
