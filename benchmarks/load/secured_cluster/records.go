// Numbered records, and readers that verify that each of them arrives.
package main

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	keyPrefix = "account-"
	keysCount = 1_000_000
	// A rebalance or an expired lock may deliver a record again. More than this share would be different work.
	redeliveredPercentMax = 5
)

// Values are slices of this text, so they compress as JSON does.
var sampleText = func() (text []byte) {
	random := rand.New(rand.NewPCG(1, 1))
	for len(text) < 1<<20 {
		text = fmt.Appendf(text, `{"id":%d,"state":"shipped","cents":%d,"item":"%x"}`, random.Int32(), random.IntN(50_000), random.Uint32())
	}
	return text
}()

// A source creates records. Each value starts with a serial number, which counts from 0, and the time at which it was due.
type source struct {
	valueBytes            int
	random                *rand.Rand
	created, acknowledged atomic.Int64
}

func newSource(valueBytes int) *source {
	return &source{valueBytes: valueBytes, random: rand.New(rand.NewPCG(2, 2))}
}

func (s *source) next(topic string, key int, due time.Time) *kgo.Record {
	const keyBytesMax = 16
	buffer := make([]byte, s.valueBytes, s.valueBytes+keyBytesMax)
	copy(buffer, sampleText[s.random.IntN(len(sampleText)-s.valueBytes):])
	binary.BigEndian.PutUint64(buffer, uint64(s.created.Add(1)-1))
	binary.BigEndian.PutUint64(buffer[8:], uint64(due.Sub(programStart)))
	buffer = strconv.AppendInt(append(buffer, keyPrefix...), int64(key), 10)
	return &kgo.Record{Topic: topic, Value: buffer[:s.valueBytes], Key: buffer[s.valueBytes:]}
}

// Due times are relative to this, which keeps them on the monotonic clock.
var programStart = time.Now()

func serialOf(record *kgo.Record) int64 {
	return int64(binary.BigEndian.Uint64(record.Value))
}

func dueTimeOf(record *kgo.Record) time.Time {
	return programStart.Add(time.Duration(binary.BigEndian.Uint64(record.Value[8:])))
}

// producers returns a `start` that sends a burst of records. Producers and topics take turns.
func (r *run) producers(from *source, count int, topics []string, burst int, options ...kgo.Opt) func(time.Time) {
	var clients []*kgo.Client
	for index := range count {
		clients = append(clients, r.connect(append(options, kgo.ClientID(r.name("producer", index)))...))
	}
	onAcknowledged := func(_ *kgo.Record, err error) {
		r.require(err)
		from.acknowledged.Add(1)
	}
	turn := 0
	return func(due time.Time) {
		client, topic := clients[turn%count], topics[turn%len(topics)]
		turn++
		for range burst {
			client.Produce(background, from.next(topic, from.random.IntN(keysCount), due), onAcknowledged)
		}
	}
}

func (r *run) waitForAcknowledgements(from *source) {
	r.waitFor("acknowledgements", pollInterval, func() bool { return from.acknowledged.Load() == from.created.Load() })
}

// A receipt has the records that the members of one group have received together.
type receipt struct {
	mutex                 sync.Mutex
	isSeen                []bool
	distinct, redelivered int64
}

// read polls in the background. The first delivery of a record to the group is a result.
func (r *run) read(client *kgo.Client, from *source, into *receipt) {
	go func() {
		for {
			fetches := client.PollFetches(background)
			if fetches.IsClientClosed() {
				return
			}
			reportFetchErrors(fetches)
			into.mutex.Lock()
			fetches.EachPartition(func(partition kgo.FetchTopicPartition) { r.receive(partition.Records, from, into) })
			into.mutex.Unlock()
		}
	}()
}

func (r *run) receive(records []*kgo.Record, from *source, into *receipt) {
	created := from.created.Load()
	into.isSeen = append(into.isSeen, make([]bool, int(created)-len(into.isSeen))...)
	for _, record := range records {
		if len(record.Value) != from.valueBytes || uint64(serialOf(record)) >= uint64(created) {
			r.fail("%s-%d has a record at offset %d that was never sent", record.Topic, record.Partition, record.Offset)
		}
		if into.isSeen[serialOf(record)] {
			into.redelivered++
			continue
		}
		into.isSeen[serialOf(record)] = true
		into.distinct++
		r.record(dueTimeOf(record), 1)
	}
}

// The client recovers from most fetch errors. If it does not, records are missing, and these lines explain why.
func reportFetchErrors(fetches kgo.Fetches) {
	fetches.EachError(func(topic string, partition int32, err error) {
		fmt.Fprintf(os.Stderr, "fetch from %s-%d: %v\n", topic, partition, err)
	})
}

func (r *run) checkReceipt(from *source, of *receipt, redeliveredPercent int64) {
	r.waitForAcknowledgements(from)
	of.mutex.Lock()
	distinct, redelivered := of.distinct, of.redelivered
	of.mutex.Unlock()
	if distinct != from.created.Load() || redelivered*100 > distinct*redeliveredPercent {
		r.fail("a group received %d of %d records, and %d duplicates", distinct, from.created.Load(), redelivered)
	}
}
