package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"tidelog/conformance/agent"
)

type transactional struct {
	producer *kgo.Client
	isOpen   bool
}

func (t *transactional) closeTransactional() {
	if t.producer != nil {
		t.producer.Close()
	}
	t.producer, t.isOpen = nil, false
}

func transactionalOptions(id string, timeout time.Duration) []kgo.Opt {
	return []kgo.Opt{
		kgo.TransactionalID(id),
		kgo.TransactionTimeout(timeout),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}
}

func (c *client) InitTransactions(ctx context.Context, id string) error {
	c.closeTransactional()
	producer, err := c.open(transactionalOptions(id, agent.SteppedTimeout)...)
	if err != nil {
		return err
	}
	c.producer = producer
	// It would ask for its producer id with the first record, and fence no earlier.
	_, _, err = producer.ProducerID(ctx)
	return err
}

var errNoProducer = agent.Failure{Code: "CLIENT", Message: "there is no transactional producer"}

func (c *client) WriteInTransaction(ctx context.Context, records []agent.Record) error {
	if c.producer == nil {
		return errNoProducer
	}
	if !c.isOpen {
		if err := c.producer.BeginTransaction(); err != nil {
			return err
		}
		c.isOpen = true
	}
	out := make([]*kgo.Record, len(records))
	for i, record := range records {
		out[i] = written(record)
	}
	return c.producer.ProduceSync(ctx, out...).FirstErr()
}

func (c *client) EndTransaction(ctx context.Context, commit bool) error {
	if c.producer == nil {
		return errNoProducer
	}
	err := c.producer.EndTransaction(ctx, kgo.TransactionEndTry(commit))
	if err == nil {
		c.isOpen = false
	}
	return err
}

func (c *client) Transform(ctx context.Context, how agent.Transforming) (int, error) {
	transformed := 0
	for ctx.Err() == nil {
		done, err := c.transformSession(ctx, how)
		transformed += done
		if err != nil && ctx.Err() == nil {
			fmt.Fprintln(os.Stderr, "transforming:", err)
			time.Sleep(200 * time.Millisecond)
		}
	}
	return transformed, nil
}

// transformSession goes on until its session cannot: then a new one begins at what is committed.
func (c *client) transformSession(ctx context.Context, how agent.Transforming) (transformed int, err error) {
	opts := append(transactionalOptions(how.TransactionalID, agent.TransactionTimeout),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RequireStableFetchOffsets(),
		kgo.ConsumerGroup(how.Group),
		kgo.ConsumeTopics(how.From),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.SessionTimeout(agent.TransformSession),
		kgo.HeartbeatInterval(agent.HeartbeatInterval(agent.TransformSession)),
	)
	if how.ConsumerProtocol {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	session, err := kgo.NewGroupTransactSession(c.with(opts)...)
	if err != nil {
		return 0, err
	}
	defer session.Close()
	for ctx.Err() == nil {
		fetches := session.PollFetches(ctx)
		if err := fatal(fetches); err != nil {
			return transformed, err
		}
		if fetches.Empty() {
			continue
		}
		if err := session.Begin(); err != nil {
			return transformed, err
		}
		failed := kgo.AbortingFirstErrPromise(session.Client())
		fetches.EachRecord(func(record *kgo.Record) {
			value := append(append([]byte{}, record.Value...), '\'')
			session.Produce(ctx, &kgo.Record{Topic: how.To, Partition: record.Partition, Value: value}, failed.Promise())
		})
		isCommitted, err := session.End(ctx, failed.Err() == nil)
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return transformed, err
		}
		if isCommitted {
			transformed += fetches.NumRecords()
		}
	}
	return transformed, nil
}
