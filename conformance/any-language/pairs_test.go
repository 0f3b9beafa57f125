// Planted bugs for franz-go, each with a correct twin. go.test.ts expects each test named Bug or Wrong to fail.
package orders

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The producer starts once, and all runs use its broker.
func storeOnce(t *testing.T, options ...kgo.Opt) {
	broker := StartTidelog(t, "{}")
	broker.Call("createTopic", "out")
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(broker.Bootstrap), kgo.MetadataMinAge(100*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	broker.UnderFaults(`{"broker":"current"}`, func(t testing.TB, broker *Tidelog) {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "out", Value: []byte("a")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		var records []any
		if err := json.Unmarshal(broker.Call("read", "out"), &records); err != nil || len(records) != 1 {
			t.Errorf("%d records (%v)", len(records), err)
		}
	})
}

func TestBugIsNotIdempotent(t *testing.T) { storeOnce(t, kgo.DisableIdempotentWrite()) }
func TestTwinIsIdempotent(t *testing.T)   { storeOnce(t) }

func TestWrongMeetsNoFault(t *testing.T) {
	StartTidelog(t, "{}").UnderFaults("{}", func(testing.TB, *Tidelog) {})
}

func TestWrongPanics(t *testing.T) {
	StartTidelog(t, "{}").UnderFaults("{}", func(testing.TB, *Tidelog) { panic("my words") })
}

func TestSkips(t *testing.T) {
	StartTidelog(t, "{}").UnderFaults("{}", func(t testing.TB, _ *Tidelog) { t.Skip("not today") })
}

func TestCleansUpAfterEachRun(t *testing.T) {
	order := ""
	StartTidelog(t, "{}").UnderFaults(`{"broker":"current","requireFaults":false}`, func(t testing.TB, _ *Tidelog) {
		order += "run "
		t.Cleanup(func() { order += "second " })
		t.Cleanup(func() { order += "first " })
	})
	if order != "run first second run first second " {
		t.Fatal(order)
	}
}
