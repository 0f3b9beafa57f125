// Gives a test a tidelog broker. Copy this file, which needs Go 1.24, and put the command tidelog on the PATH, or its path into TIDELOG.
package orders

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
)

// Tidelog is a broker that ends with its test.
type Tidelog struct {
	Bootstrap      string `json:"bootstrap"`
	SchemaRegistry string `json:"schemaRegistry"`
	t              testing.TB
	turn           *sync.Mutex
	requests       *json.Encoder
	responses      *json.Decoder
}

// StartTidelog takes the options of startBroker as JSON, such as `{"configs":{"num.partitions":3}}`.
func StartTidelog(t testing.TB, options string) *Tidelog {
	t.Helper()
	server := exec.Command(cmp.Or(os.Getenv("TIDELOG"), "tidelog"), "test-server", "--options", options)
	server.Stderr = os.Stderr
	// NODE_OPTIONS is meant for your own Node.js, and may load a debugger or a tracing agent.
	server.Env = append(os.Environ(), "NODE_OPTIONS=")
	input, inputErr := server.StdinPipe()
	output, outputErr := server.StdoutPipe()
	if err := cmp.Or(inputErr, outputErr, server.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		input.Close()
		server.Wait()
	})
	broker := &Tidelog{t: t, turn: new(sync.Mutex), requests: json.NewEncoder(input), responses: json.NewDecoder(output)}
	if err := broker.responses.Decode(broker); err != nil {
		t.Fatalf("tidelog test-server did not start: %v", err)
	}
	return broker
}

// Call makes a call, as in Call("createTopic", "orders"), and returns its result. An error fails the test.
func (broker *Tidelog) Call(name string, args ...any) json.RawMessage {
	broker.t.Helper()
	broker.turn.Lock()
	defer broker.turn.Unlock()
	var response struct {
		Result json.RawMessage
		Error  *struct{ Code, Message string }
	}
	request := map[string]any{"call": name, "args": append([]any{}, args...)}
	if err := broker.requests.Encode(request); err != nil {
		broker.t.Fatal(err)
	}
	if err := broker.responses.Decode(&response); err != nil {
		broker.t.Fatal(err)
	}
	if response.Error != nil {
		broker.t.Fatalf("%s: %s: %s", name, response.Error.Code, response.Error.Message)
	}
	return response.Result
}

// UnderFaults runs the test once, and again for each fault that its clients could have met. It takes the options of
// underFaults as JSON. Each run has a new broker, or with `{"broker":"current"}` this one after a reset.
// A test that met no fault fails, unless the options have `"requireFaults":false`.
func (broker *Tidelog) UnderFaults(options string, test func(t testing.TB, broker *Tidelog)) {
	t := broker.t
	t.Helper()
	given := map[string]any{"requireFaults": true}
	if err := json.Unmarshal([]byte(options), &given); err != nil {
		t.Fatal(err)
	}
	var runs []*faultRun
	for result := broker.Call("underFaults", given); ; {
		var step struct {
			Run      *Tidelog
			Warnings []string
			Failure  *struct {
				Run         int
				Explanation string
			}
		}
		if err := json.Unmarshal(result, &step); err != nil {
			t.Fatal(err)
		}
		switch {
		case step.Run != nil:
			run, ofRun := &faultRun{TB: t}, *broker
			ofRun.t, ofRun.Bootstrap, ofRun.SchemaRegistry = run, step.Run.Bootstrap, step.Run.SchemaRegistry
			runs = append(runs, run)
			result = broker.Call("endRun", run.execute(func() { test(run, &ofRun) }))
			continue
		case step.Failure != nil && step.Failure.Run > 0:
			t.Fatalf("%s\n%s\n%s", runs[step.Failure.Run-1].output(), step.Failure.Explanation, strings.Join(step.Warnings, "\n"))
		case runs[0].Skipped():
			t.Skip(runs[0].output())
		case step.Failure != nil:
			t.Fatal(step.Failure.Explanation)
		}
		for _, warning := range step.Warnings {
			t.Log(warning)
		}
		return
	}
}

// faultRun keeps the failures of one run from the test, because only a failure that recurs counts.
type faultRun struct {
	testing.TB
	ctx             context.Context
	lock            sync.Mutex
	log             strings.Builder
	cleanups        []func()
	failed, skipped bool
}

// execute runs the test and its cleanups, and returns the argument of endRun.
func (run *faultRun) execute(test func()) any {
	var cancel func()
	run.ctx, cancel = context.WithCancel(run.TB.Context())
	run.guard(test)
	cancel()
	for len(run.cleanups) > 0 {
		last := run.cleanups[len(run.cleanups)-1]
		run.cleanups = run.cleanups[:len(run.cleanups)-1]
		run.guard(last)
	}
	if !run.Failed() {
		return nil
	}
	output := run.output()
	return map[string]bool{"timedOut": strings.Contains(output, "TIMED_OUT") || strings.Contains(output, "deadline exceeded")}
}

// guard gives the work a goroutine that FailNow can end.
func (run *faultRun) guard(work func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if cause := recover(); cause != nil {
				run.Errorf("panic: %v\n%s", cause, debug.Stack())
			}
		}()
		work()
	}()
	<-done
}

// note adds a line with the place of the call to Log, Error, Fatal or Skip.
func (run *faultRun) note(text string) {
	_, file, line, _ := runtime.Caller(2)
	run.locked(func() { fmt.Fprintf(&run.log, "\n%s:%d: %s", file, line, strings.TrimSpace(text)) })
}

func (run *faultRun) locked(work func()) {
	run.lock.Lock()
	defer run.lock.Unlock()
	work()
}

func (run *faultRun) output() (text string)    { run.locked(func() { text = run.log.String() }); return }
func (run *faultRun) Failed() (is bool)        { run.locked(func() { is = run.failed }); return }
func (run *faultRun) Skipped() (is bool)       { run.locked(func() { is = run.skipped }); return }
func (run *faultRun) Context() context.Context { return run.ctx }
func (run *faultRun) Cleanup(work func()) {
	run.locked(func() { run.cleanups = append(run.cleanups, work) })
}
func (run *faultRun) Fail()                        { run.locked(func() { run.failed = true }) }
func (run *faultRun) FailNow()                     { run.Fail(); runtime.Goexit() }
func (run *faultRun) SkipNow()                     { run.locked(func() { run.skipped = true }); runtime.Goexit() }
func (run *faultRun) Log(args ...any)              { run.note(fmt.Sprintln(args...)) }
func (run *faultRun) Logf(f string, args ...any)   { run.note(fmt.Sprintf(f, args...)) }
func (run *faultRun) Error(args ...any)            { run.note(fmt.Sprintln(args...)); run.Fail() }
func (run *faultRun) Errorf(f string, args ...any) { run.note(fmt.Sprintf(f, args...)); run.Fail() }
func (run *faultRun) Fatal(args ...any)            { run.note(fmt.Sprintln(args...)); run.FailNow() }
func (run *faultRun) Fatalf(f string, args ...any) { run.note(fmt.Sprintf(f, args...)); run.FailNow() }
func (run *faultRun) Skip(args ...any)             { run.note(fmt.Sprintln(args...)); run.SkipNow() }
func (run *faultRun) Skipf(f string, args ...any)  { run.note(fmt.Sprintf(f, args...)); run.SkipNow() }
