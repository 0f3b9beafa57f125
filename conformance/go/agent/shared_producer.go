package agent

import (
	"bytes"
	"context"
	"sync"
)

// sharedProducer serves all sends, and keeps their outcomes until the harness asks for them.
type sharedProducer struct {
	send     func(Record)
	lock     sync.Mutex
	outcomes []map[string]any
}

func (talk *session) openProducer(_ context.Context, ask struct {
	Idempotent       bool `json:"idempotent"`
	RequestTimeoutMs int  `json:"requestTimeoutMs"`
}) (any, error) {
	send, err := talk.client.OpenProducer(ask.Idempotent, millis(ask.RequestTimeoutMs), talk.shared.report)
	if err == nil {
		talk.shared.send = send
	}
	return nothing{}, err
}

func (shared *sharedProducer) report(key []byte, err error) {
	outcome := map[string]any{"key": string(key), "error": nil}
	if err != nil {
		outcome["error"] = err.Error()
	}
	shared.lock.Lock()
	defer shared.lock.Unlock()
	shared.outcomes = append(shared.outcomes, outcome)
}

func (talk *session) send(_ context.Context, ask struct {
	Records []struct {
		Topic, Key string
		Partition  int32
		ValueBytes int
	} `json:"records"`
}) (any, error) {
	if talk.shared.send == nil {
		return nil, Failure{"CLIENT", "no producer is open"}
	}
	for _, each := range ask.Records {
		value := bytes.Repeat([]byte("x"), each.ValueBytes)
		talk.shared.send(Record{Topic: each.Topic, Partition: each.Partition, Key: []byte(each.Key), Value: value})
	}
	return nothing{}, nil
}

func (talk *session) sent(context.Context, nothing) (any, error) {
	talk.shared.lock.Lock()
	defer talk.shared.lock.Unlock()
	outcomes := append([]map[string]any{}, talk.shared.outcomes...)
	talk.shared.outcomes = nil
	return map[string]any{"outcomes": outcomes}, nil
}
