package orders

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The producer starts once, as a service does, and each case begins with an empty broker.
func TestEachOrderIsStoredOnce(t *testing.T) {
	broker := StartTidelog(t, "{}")
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.Bootstrap))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	for _, order := range []string{"tea", "milk", "bread"} {
		broker.Call("reset")
		broker.Call("createTopic", "orders")
		if order == "milk" {
			broker.Call("faults.once", "Produce", map[string]any{"loseResponse": true})
		}
		if err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte(order)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		var records []struct{ Value string }
		if err := json.Unmarshal(broker.Call("read", "orders"), &records); err != nil || len(records) != 1 || records[0].Value != order {
			t.Fatalf("wanted only %s, and got %v (%v)", order, records, err)
		}
	}
}

// Runs again for each fault that the producer could meet. It fails with kgo.DisableIdempotentWrite().
func TestAnOrderIsStoredOnceUnderFaults(t *testing.T) {
	StartTidelog(t, "{}").UnderFaults("{}", func(t testing.TB, broker *Tidelog) {
		broker.Call("createTopic", "orders")
		client, err := kgo.NewClient(kgo.SeedBrokers(broker.Bootstrap))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("tea")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		var records []any
		if err := json.Unmarshal(broker.Call("read", "orders"), &records); err != nil || len(records) != 1 {
			t.Fatalf("wanted one order, and got %v (%v)", records, err)
		}
	})
}
