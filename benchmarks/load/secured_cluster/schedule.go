// An open-loop schedule: operations are due at fixed times, whether or not the earlier ones are complete.
package main

import (
	"math"
	"sync/atomic"
	"time"
)

const (
	// Waking up more often would cost more CPU time than the operations do. The delay counts as latency.
	sleepMin = time.Millisecond
	// With buckets 2% apart, 1,024 of them cover 1 µs to 10 minutes.
	bucketRatio  = 1.02
	bucketsCount = 1024
)

type step struct {
	Rate, Seconds float64
	// The step ends early when the incomplete operations amount to this much of the schedule.
	BacklogSeconds float64
}

type stepResult struct {
	Operations int64   `json:"operations"`
	ElapsedS   float64 `json:"elapsed_s"`
	P99Ms      float64 `json:"p99_ms"`
	// How late this program started its operations.
	StartDelayP99Ms float64 `json:"start_delay_p99_ms"`
	WasAborted      bool    `json:"was_aborted"`
}

type histogram [bucketsCount]atomic.Int64

func (h *histogram) add(latency time.Duration, count int) {
	bucket := math.Ceil(math.Log(float64(max(latency.Microseconds(), 1))) / math.Log(bucketRatio))
	h[min(int(bucket), bucketsCount-1)].Add(int64(count))
}

// takeP99Ms returns the upper bound of the p99, and empties the histogram.
func (h *histogram) takeP99Ms() float64 {
	var counts [bucketsCount]int64
	var total, seen int64
	for bucket := range h {
		counts[bucket] = h[bucket].Swap(0)
		total += counts[bucket]
	}
	for bucket, count := range counts {
		seen += count
		if seen*100 >= total*99 {
			return math.Pow(bucketRatio, float64(bucket)) / 1000
		}
	}
	panic("the last bucket includes every count")
}

type meter struct {
	latencies histogram
	results   atomic.Int64
}

// record counts results whose operations were due at the same time.
func (m *meter) record(due time.Time, count int) {
	m.latencies.add(time.Since(due), count)
	m.results.Add(int64(count))
}

// runStep returns when every operation that it has started is complete, so no work or latency spills into the next step.
func (r *run) runStep(work workload, s step) stepResult {
	var result stepResult
	var startDelays histogram
	resultsBefore := r.results.Load()
	completed := func() int64 { return (r.results.Load() - resultsBefore) / int64(work.resultsPerOperation) }
	gap := time.Duration(float64(work.burst) / s.Rate * float64(time.Second))
	backlogMax := s.Rate*s.BacklogSeconds + float64(work.burst)
	started := time.Now()
	end := started.Add(time.Duration(s.Seconds * float64(time.Second)))
	for due := started; due.Before(end); due = due.Add(gap) {
		if wait := time.Until(due); wait > 0 {
			time.Sleep(max(wait, sleepMin))
		}
		now := time.Now()
		if now.Sub(started).Seconds()*s.Rate-float64(completed()) > backlogMax {
			result.WasAborted = true
			break
		}
		startDelays.add(now.Sub(due), 1)
		work.start(due)
		result.Operations += int64(work.burst)
	}
	if !result.WasAborted {
		time.Sleep(time.Until(end))
	}
	r.waitFor("the operations of a step", 2*sleepMin, func() bool { return completed() >= result.Operations })
	result.ElapsedS = time.Since(started).Seconds()
	result.P99Ms = r.latencies.takeP99Ms()
	result.StartDelayP99Ms = startDelays.takeP99Ms()
	return result
}

// primed runs operations without a schedule. That opens the connections and the partitions' files before anything is measured.
func (r *run) primed(work workload, bursts int) workload {
	for range bursts {
		work.start(time.Now())
	}
	expected := int64(bursts * work.burst * work.resultsPerOperation)
	r.waitFor("the first operations", pollInterval, func() bool { return r.results.Load() >= expected })
	r.latencies.takeP99Ms()
	return work
}

// inTurns returns a `start` that gives each operation to the next worker. A worker runs one at a time, and its queue counts as latency.
func (r *run) inTurns(workers ...func()) func(time.Time) {
	const queueLength = 1 << 14
	var queues []chan time.Time
	for _, operate := range workers {
		queue := make(chan time.Time, queueLength)
		queues = append(queues, queue)
		go func() {
			for due := range queue {
				operate()
				r.record(due, 1)
			}
		}()
	}
	turn := 0
	return func(due time.Time) {
		queues[turn%len(queues)] <- due
		turn++
	}
}
