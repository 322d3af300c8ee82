// Loads in which an operation is one record, from its producer to every group that reads it.
package main

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type delivery struct {
	topics, partitions           int
	producers, burst, valueBytes int
	// There is one consumer group for each list of options.
	groups  [][]kgo.Opt
	members int
}

var oneGroup = [][]kgo.Opt{nil}

func (r *run) fanout() workload {
	kip848 := []kgo.Opt{kgo.ServerSideBalancer()}
	groups := [][]kgo.Opt{nil, nil, nil, kip848, kip848}
	return r.deliver(delivery{topics: 1, partitions: 24, producers: 2, burst: 100, valueBytes: 1000, groups: groups, members: 3})
}

func (r *run) secure() workload {
	r.useTLSAndQuotas()
	return r.deliver(delivery{topics: 4, partitions: 12, producers: 20, burst: 1, valueBytes: 200, groups: oneGroup, members: 3})
}

func (r *run) small() workload {
	return r.deliver(delivery{topics: 10, partitions: 30, producers: 60, burst: 1, valueBytes: 200, groups: oneGroup, members: 3})
}

func (r *run) sessionless() workload {
	groups := [][]kgo.Opt{{kgo.DisableFetchSessions()}, {kgo.DisableFetchSessions(), kgo.FetchIsolationLevel(kgo.ReadCommitted())}}
	return r.deliver(delivery{topics: 10, partitions: 30, producers: 10, burst: 1, valueBytes: 200, groups: groups, members: 1})
}

func (r *run) crowded() workload {
	r.quietTopics()
	return r.deliver(delivery{topics: 4, partitions: 12, producers: 20, burst: 1, valueBytes: 200, groups: oneGroup, members: 3})
}

func (r *run) deliver(d delivery) workload {
	topics := r.createTopics("topic", d.topics, d.partitions, nil)
	from := newSource(d.valueBytes)
	receipts := make([]receipt, len(d.groups))
	var members roster
	for index, options := range d.groups {
		for range d.members {
			r.read(r.connect(members.member(r.name("group", index), topics, options...)...), from, &receipts[index])
		}
	}
	r.waitForAssignments(&members)
	check := func() {
		for index := range receipts {
			r.checkReceipt(from, &receipts[index], redeliveredPercentMax)
		}
	}
	start := r.producers(from, d.producers, topics, d.burst)
	// With five records for each partition of each producer, few of these pairs remain unused.
	bursts := 5 * d.producers * d.partitions / d.burst
	return r.primed(workload{start: start, burst: d.burst, resultsPerOperation: len(d.groups), check: check}, bursts)
}

func (r *run) share() workload {
	const partitions, producers, members, valueBytes = 6, 5, 12, 500
	group := r.name("group", 0)
	r.shareFromEarliest(group)
	topics := r.createTopics("jobs", 1, partitions, nil)
	from := newSource(valueBytes)
	var jobs receipt
	for range members {
		r.read(r.connect(kgo.ShareGroup(group), kgo.ConsumeTopics(topics...)), from, &jobs)
	}
	check := func() { r.checkReceipt(from, &jobs, redeliveredPercentMax) }
	start := r.producers(from, producers, topics, 1)
	return r.primed(workload{start: start, burst: 1, resultsPerOperation: 1, check: check}, 5*producers*partitions)
}

// shareFromEarliest precedes the creation of the topic, so a broker that has the topic also has this config.
func (r *run) shareFromEarliest(group string) {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")}},
	}}
	client := r.connectSuperuser()
	defer client.Close()
	response, err := request.RequestWith(background, client)
	r.require(err)
	r.require(kerr.ErrorForCode(response.Resources[0].ErrorCode))
}
