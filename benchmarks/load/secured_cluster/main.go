// The loads of benchmarks.secured_cluster, with franz-go. The only argument is a plan in JSON.
//
// The program sets up one load and prints a line of JSON. It then replies with one line to each command on its standard input: a step
// runs the load at one rate, and a check verifies all work so far. When the input ends, it removes its topics and settings.
// Any failure ends the program with exit code 1, and with the reason on its standard error.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	cleanUpTimeout = 15 * time.Second
	// Collecting garbage less often leaves more of the machine to the brokers.
	garbagePercent = 400
)

type plan struct {
	Load string
	// Name is unique to this run of the load. Loads with the same QuietName share their quiet topics, which then outlive them.
	Name, QuietName string
	// The addresses of the first node's listeners, and the file of the certificate authority.
	Plaintext, SaslPlaintext, SaslSsl, Authority string
	QuietTopics, WaitSeconds                     int
}

type command struct {
	Check bool
	step
}

// A workload is a load that has been set up.
type workload struct {
	// start begins `burst` operations that were due at the given time. It does not wait for them.
	start func(due time.Time)
	burst int
	// An operation is complete after this many calls of `meter.record`, for example one for each consumer group.
	resultsPerOperation int
	check               func()
}

type run struct {
	plan
	meter
	admin    *kadm.Client
	useTLS   bool
	isEnding atomic.Bool
	// A check sets this. The work is correct, but some of its cost is still to come.
	isCleanerBehind bool
	// mutex guards what follows, because any goroutine can fail.
	mutex   sync.Mutex
	clients []*kgo.Client
	undo    []func(context.Context) error
}

var loads = map[string]func(*run) workload{
	"access":       (*run).access,
	"fanout":       (*run).fanout,
	"commits":      (*run).commits,
	"transactions": (*run).transactions,
	"share":        (*run).share,
	"compaction":   (*run).compaction,
	"catchup":      (*run).catchup,
	"secure":       (*run).secure,
	"small":        (*run).small,
	"sessionless":  (*run).sessionless,
	"crowded":      (*run).crowded,
	"monitoring":   (*run).monitoring,
	"idle":         (*run).idle,
}

var background = context.Background()

func main() {
	debug.SetGCPercent(garbagePercent)
	r := &run{}
	r.require(json.Unmarshal([]byte(os.Args[1]), &r.plan))
	setUp, isKnown := loads[r.Load]
	if !isKnown {
		r.fail("unknown load %q", r.Load)
	}
	r.connectAdmin()
	work := setUp(r)
	commands, replies := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	r.require(replies.Encode(struct{}{}))
	for {
		var next command
		err := commands.Decode(&next)
		if err == io.EOF {
			r.end(nil)
		}
		r.require(err)
		if next.Check {
			work.check()
			r.require(replies.Encode(map[string]bool{"is_cleaner_behind": r.isCleanerBehind}))
		} else {
			r.require(replies.Encode(r.runStep(work, next.step)))
		}
	}
}

func (r *run) require(err error) {
	if err != nil {
		r.end(err)
	}
}

func (r *run) fail(format string, values ...any) {
	r.end(fmt.Errorf(format, values...))
}

func (r *run) atEnd(undo func(context.Context) error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.undo = append(r.undo, undo)
}

// end never returns. It also cleans up after a failure, so that the next load finds the same cluster.
func (r *run) end(failure error) {
	if r.isEnding.Swap(true) {
		select {} // Closing the clients fails their requests, which is not another failure.
	}
	r.mutex.Lock()
	ctx, cancel := context.WithTimeout(background, cleanUpTimeout)
	r.closeClients()
	for _, undo := range r.undo {
		if err := undo(ctx); err != nil {
			fmt.Fprintln(os.Stderr, "cleanup failed:", err)
		}
	}
	cancel()
	if failure != nil {
		fmt.Fprintln(os.Stderr, failure)
		os.Exit(1)
	}
	os.Exit(0)
}

// closeClients gives up on a client that is slow to close, such as the one whose callback has failed.
func (r *run) closeClients() {
	var closing sync.WaitGroup
	for _, client := range r.clients {
		closing.Go(client.Close)
	}
	closed := make(chan struct{})
	go func() {
		closing.Wait()
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(cleanUpTimeout / 5):
	}
}

func (r *run) waitFor(what string, interval time.Duration, isDone func() bool) {
	deadline := time.Now().Add(time.Duration(r.WaitSeconds) * time.Second)
	for !isDone() {
		if time.Now().After(deadline) {
			r.fail("timed out after %d s waiting for %s", r.WaitSeconds, what)
		}
		time.Sleep(interval)
	}
}
