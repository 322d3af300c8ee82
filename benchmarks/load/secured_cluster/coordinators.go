// Loads on the group and transaction coordinators.
package main

import (
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *run) commits() workload {
	const groups, partitions = 20, 12
	topics := r.createTopics("topic", 1, partitions, nil)
	var members roster
	var committers []func()
	latest := make([]atomic.Int64, groups)
	for index := range groups {
		client := r.connect(members.member(r.name("group", index), topics, kgo.DisableAutoCommit())...)
		committers = append(committers, func() { r.commit(client, topics[0], partitions, latest[index].Add(1)) })
	}
	r.waitForAssignments(&members)
	check := func() {
		for index := range groups {
			stored, err := r.admin.FetchOffsets(background, r.name("group", index))
			r.require(err)
			for partition := range int32(partitions) {
				if offset, _ := stored.Lookup(topics[0], partition); offset.At != latest[index].Load() {
					r.fail("group %d committed offset %d, but the broker returned %d", index, latest[index].Load(), offset.At)
				}
			}
		}
	}
	return r.primed(workload{start: r.inTurns(committers...), burst: 1, resultsPerOperation: 1, check: check}, groups)
}

func (r *run) commit(client *kgo.Client, topic string, partitions int32, offset int64) {
	offsets := make(map[int32]kgo.EpochOffset, partitions)
	for partition := range partitions {
		offsets[partition] = kgo.EpochOffset{Epoch: -1, Offset: offset}
	}
	onDone := func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, response *kmsg.OffsetCommitResponse, err error) {
		r.require(err)
		for _, partition := range response.Topics[0].Partitions {
			r.require(kerr.ErrorForCode(partition.ErrorCode))
		}
	}
	client.CommitOffsetsSync(background, map[string]map[int32]kgo.EpochOffset{topic: offsets}, onDone)
}

const recordsPerTransaction = 25

// An operation starts when its input is due, and is complete when a read_committed consumer has its output.
func (r *run) transactions() workload {
	// A processor runs one transaction at a time, so too few of them would limit the rate.
	const processors, outputPartitions, valueBytes = 12, 6, 200
	inputs := r.createTopics("input", processors, 1, nil)
	outputs := r.createTopics("output", 1, outputPartitions, nil)
	readCommitted := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	from := newSource(valueBytes)
	var members roster
	var committed atomic.Int64
	for index := range processors {
		name := r.name("processor", index)
		options := members.member(name, inputs[index:index+1], kgo.TransactionalID(name), readCommitted)
		session, err := kgo.NewGroupTransactSession(r.userOptions(options...)...)
		r.require(err)
		r.closeAtEnd(session.Client())
		go func() {
			for {
				if r.copyInTransaction(session, outputs[0]) {
					committed.Add(1)
				}
			}
		}()
	}
	r.waitForAssignments(&members)
	var output receipt
	r.read(r.connect(kgo.ConsumeTopics(outputs...), readCommitted), from, &output)
	check := func() {
		r.checkReceipt(from, &output, 0)
		r.waitFor("one commit per operation", pollInterval, func() bool { return committed.Load()*recordsPerTransaction == from.created.Load() })
	}
	start := r.producers(from, 1, inputs, recordsPerTransaction)
	return r.primed(workload{start: start, burst: 1, resultsPerOperation: recordsPerTransaction, check: check}, processors)
}

// copyInTransaction always takes the same number of records. Otherwise a slower broker would get fewer and larger transactions.
func (r *run) copyInTransaction(session *kgo.GroupTransactSession, output string) (isCommitted bool) {
	var records []*kgo.Record
	for len(records) < recordsPerTransaction {
		fetches := session.PollRecords(background, recordsPerTransaction-len(records))
		if fetches.IsClientClosed() {
			r.require(kgo.ErrClientClosed)
		}
		reportFetchErrors(fetches)
		records = append(records, fetches.Records()...)
	}
	r.require(session.Begin())
	var copies []*kgo.Record
	for _, record := range records {
		copies = append(copies, &kgo.Record{Topic: output, Key: record.Key, Value: record.Value})
	}
	r.require(session.ProduceSync(background, copies...).FirstErr())
	isCommitted, err := session.End(background, kgo.TryCommit)
	r.require(err)
	return isCommitted
}
