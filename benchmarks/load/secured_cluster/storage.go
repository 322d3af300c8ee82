// Loads on stored records: compaction, and the replay of a topic.
package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const compactedKeys = 30_000

// An operation is complete when the broker acknowledges its record.
func (r *run) compaction() workload {
	const partitions, burst, valueBytes = 3, 1000, 100
	// The latest values, as many dirty records, three active segments, and the writes during a backoff and a cleaning.
	const remainingMax = 160_000
	r.shortenCleanerBackoff()
	configs := map[string]*string{"cleanup.policy": kmsg.StringPtr("compact"), "segment.bytes": kmsg.StringPtr("1048576")}
	topic := r.createTopics("table", 1, partitions, configs)[0]
	from := newSource(valueBytes)
	client := r.connect(kgo.ProducerLinger(20 * time.Millisecond))
	latestSerialByKey := make(map[int]int64, compactedKeys)
	onAcknowledged := func(record *kgo.Record, err error) {
		r.require(err)
		r.record(dueTimeOf(record), 1)
	}
	start := func(due time.Time) {
		for range burst {
			key := from.random.IntN(compactedKeys)
			record := from.next(topic, key, due)
			latestSerialByKey[key] = serialOf(record)
			client.Produce(background, record, onAcknowledged)
		}
	}
	check := func() {
		remaining, _ := r.readLatestValues(topic, latestSerialByKey)
		r.isCleanerBehind = remaining > remainingMax
	}
	work := r.primed(workload{start: start, burst: burst, resultsPerOperation: 1, check: check}, 3*compactedKeys/burst)
	// Each node leads one partition, and its cleaner may still be in a backoff of the old length.
	r.waitFor("the first cleaning", 500*time.Millisecond, func() bool {
		_, cleanedPartitions := r.readLatestValues(topic, latestSerialByKey)
		return cleanedPartitions == partitions
	})
	return work
}

// Only this load has a short backoff, because a cleaner scans all partitions after each one.
func (r *run) shortenCleanerBackoff() {
	alter := func(ctx context.Context, milliseconds string) error {
		responses, err := r.admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "log.cleaner.backoff.ms", Value: &milliseconds}})
		if err != nil {
			return err
		}
		return responses[0].Err
	}
	r.atEnd(func(ctx context.Context) error { return alter(ctx, "15000") })
	r.require(alter(background, "1000"))
}

// readLatestValues reads until it has seen the latest record of every key. It counts the records, and the partitions that have gaps.
func (r *run) readLatestValues(topic string, latestSerialByKey map[int]int64) (count, cleanedPartitions int) {
	reader := r.connect(kgo.ConsumeTopics(topic))
	defer reader.Close()
	found := 0
	nextOffsets, hasGap := map[int32]int64{}, map[int32]bool{}
	r.waitFor("the latest value of every key", 0, func() bool {
		ctx, cancel := context.WithTimeout(background, time.Second)
		defer cancel()
		for record := range reader.PollFetches(ctx).RecordsAll() {
			key, err := strconv.Atoi(strings.TrimPrefix(string(record.Key), keyPrefix))
			r.require(err)
			count++
			if record.Offset != nextOffsets[record.Partition] {
				hasGap[record.Partition] = true
			}
			nextOffsets[record.Partition] = record.Offset + 1
			if latestSerialByKey[key] == serialOf(record) {
				found++
			}
		}
		return found == len(latestSerialByKey)
	})
	return count, len(hasGap)
}

// An operation is one replay of the whole topic by a new client, which includes its handshakes.
func (r *run) catchup() workload {
	const partitions, records, valueBytes = 12, 50_000, 1000
	topics := r.createTopics("history", 1, partitions, nil)
	from := newSource(valueBytes)
	fill := r.producers(from, 1, topics, records, kgo.ProducerBatchMaxBytes(8192), kgo.ProducerBatchCompression(kgo.NoCompression()))
	fill(time.Now())
	r.waitForAcknowledgements(from)
	r.useTLSAndQuotas()
	replay := func() {
		reader, err := kgo.NewClient(r.userOptions(kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
		r.require(err)
		defer reader.Close()
		isSeen := make([]bool, records)
		for count := 0; count < records; {
			fetches := reader.PollFetches(background)
			reportFetchErrors(fetches)
			for record := range fetches.RecordsAll() {
				if isSeen[serialOf(record)] {
					r.fail("a replay received record %d twice", serialOf(record))
				}
				isSeen[serialOf(record)] = true
				count++
			}
		}
	}
	// Each replay checks itself.
	return workload{start: r.inTurns(replay), burst: 1, resultsPerOperation: 1, check: func() {}}
}
