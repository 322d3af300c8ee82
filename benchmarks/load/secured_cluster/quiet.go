// Loads on a cluster with many quiet partitions, each of which has one record.
package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const partitionsPerQuietTopic = 12

// quietTopics creates whatever an earlier load has not.
func (r *run) quietTopics() []string {
	var topics []string
	for index := range r.QuietTopics {
		topics = append(topics, fmt.Sprintf("%s%s-quiet-%d", namePrefix, r.QuietName, index))
	}
	if r.QuietName == r.Name {
		r.deleteAtEnd(topics)
	}
	r.ensureTopics(topics, partitionsPerQuietTopic, nil)
	ends, err := r.admin.ListEndOffsets(background, topics...)
	r.require(err)
	r.require(ends.Error())
	var records []*kgo.Record
	ends.Each(func(end kadm.ListedOffset) {
		if end.Offset == 0 {
			records = append(records, &kgo.Record{Topic: end.Topic, Partition: end.Partition, Value: sampleText[:100]})
		}
	})
	producer := r.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer producer.Close()
	r.require(producer.ProduceSync(background, records...).FirstErr())
	return topics
}

// An operation does nothing, so at a rate of 1 its cost is that of one second.
func (r *run) idle() workload {
	topics := r.quietTopics()
	check := func() {
		details, err := r.admin.ListTopics(background, topics...)
		r.require(err)
		r.require(details.Error())
		details.EachPartition(func(partition kadm.PartitionDetail) {
			if len(partition.ISR) != nodesCount {
				r.fail("%s-%d is under-replicated", partition.Topic, partition.Partition)
			}
		})
	}
	return workload{start: r.inTurns(func() {}), burst: 1, resultsPerOperation: 1, check: check}
}

// An operation is one poll of a monitoring tool. Every quiet partition has a lag of 1 in one group.
func (r *run) monitoring() workload {
	const topicsPerGroup = 5
	topics := r.quietTopics()
	var members roster
	var groups []string
	for subscription := range slices.Chunk(topics, topicsPerGroup) {
		group := r.name("group", len(groups))
		groups = append(groups, group)
		starts, err := r.admin.ListStartOffsets(background, subscription...)
		r.require(err)
		r.require(r.admin.CommitAllOffsets(background, group, starts.Offsets()))
		// A member that never polls stops fetching, and only sends heartbeats.
		r.connect(members.member(group, subscription, kgo.DisableAutoCommit(), kgo.DisableFetchSessions())...)
	}
	r.waitForAssignments(&members)
	// With a short-lived metadata cache, a slower poll would send more Metadata requests.
	tool := r.connect(kgo.MetadataMinAge(time.Minute))
	poll := func() { r.poll(tool, topics, groups) }
	// Each poll checks itself.
	return r.primed(workload{start: r.inTurns(poll), burst: 1, resultsPerOperation: 1, check: func() {}}, 1)
}

func (r *run) poll(client *kgo.Client, topics, groups []string) {
	tool := kadm.NewClient(client)
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(background, client)
	r.require(err)
	listed, err := tool.ListGroups(background)
	r.require(err)
	lags, err := tool.Lag(background, groups...)
	r.require(err)
	r.require(lags.Error())
	directories, err := tool.DescribeAllLogDirs(background, nil)
	r.require(err)
	configs, err := tool.DescribeTopicConfigs(background, topics...)
	r.require(err)

	lag, replicas, partitions := 0, 0, len(topics)*partitionsPerQuietTopic
	lags.Each(func(group kadm.DescribedGroupLag) { lag += int(group.Lag.Total()) })
	directories.Each(func(directory kadm.DescribedLogDir) {
		directory.Topics.Each(func(kadm.DescribedLogDirPartition) { replicas++ })
	})
	for _, config := range configs {
		r.require(config.Err)
	}
	hasAllTopics := len(metadata.Topics) >= len(topics) && len(configs) == len(topics)
	if !hasAllTopics || len(listed) < len(groups) || lag != partitions || replicas < nodesCount*partitions {
		r.fail("a poll of %d partitions returned %d topics, %d configs, %d groups, a lag of %d and %d replicas",
			partitions, len(metadata.Topics), len(configs), len(listed), lag, replicas)
	}
}
