// franz-go under load: one producer or one consumer that works until standard input ends, in lines of JSON.
//
//	franz-go BOOTSTRAP produce TOPIC CODEC    takes {"id": N, "partition": N, "value": BYTES} and, when it knows what became of that record,
//	                                          says {"id": N, "offset": N} or {"id": N, "error": TEXT}
//	franz-go BOOTSTRAP consume TOPIC GROUP    says {"partition": N, "offset": N, "values": [BYTES, ...]} of records that follow each other
//
// LoadClient.java does the same with the Java client.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// How long a broker that stands still is waited for, beyond the time that it may take itself.
	silenceMax    = 5 * time.Second
	retryTime     = 50 * time.Millisecond
	commitEach    = 500 * time.Millisecond
	commitTimeMax = 5 * time.Second
)

type sentRecord struct {
	ID        int64  `json:"id"`
	Partition int32  `json:"partition"`
	Value     []byte `json:"value"`
}

type readRecords struct {
	Partition int32    `json:"partition"`
	Offset    int64    `json:"offset"`
	Values    [][]byte `json:"values"`
}

func load(bootstrap []string, role, topic, argument string) {
	options := []kgo.Opt{
		kgo.SeedBrokers(bootstrap...),
		kgo.RequestTimeoutOverhead(silenceMax),
		kgo.MetadataMinAge(retryTime),
		kgo.RetryBackoffFn(func(int) time.Duration { return retryTime }),
	}
	if role == "produce" {
		loadProducer(topic, append(options, kgo.ProducerBatchCompression(codecOf(argument))))
	} else if role == "share" {
		shareConsumer(append(options, kgo.ConsumeTopics(topic), kgo.ShareGroup(argument)))
	} else {
		loadConsumer(append(options, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(argument)))
	}
}

func loadProducer(topic string, options []kgo.Opt) {
	options = append(options,
		kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProduceRequestTimeout(silenceMax))
	client, err := newClient(options...)
	if err != nil {
		panic(err)
	}
	defer client.Close()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var sent sentRecord
		if err := json.Unmarshal(lines.Bytes(), &sent); err != nil {
			panic(err)
		}
		record := &kgo.Record{Partition: sent.Partition, Value: sent.Value}
		client.Produce(context.Background(), record, func(record *kgo.Record, err error) {
			if err != nil {
				say(map[string]any{"id": sent.ID, "error": err.Error()})
			} else {
				say(map[string]any{"id": sent.ID, "offset": record.Offset})
			}
		})
	}
}

func loadConsumer(options []kgo.Opt) {
	client, err := newClient(append(options, kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit())...)
	if err != nil {
		panic(err)
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		}
		cancel()
	}()
	committed := time.Now()
	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		for _, failure := range fetches.Errors() {
			// Others pass by themselves, but not those of a partition. Nor is it one that the coordinator has died: the client joins again.
			var session *kgo.ErrGroupSession
			if !errors.Is(failure.Err, context.Canceled) && !errors.As(failure.Err, &session) {
				say(map[string]any{"error": failure.Err.Error()})
			}
		}
		fetches.EachPartition(func(fetched kgo.FetchTopicPartition) { sayRecords(fetched.Records) })
		if time.Since(committed) > commitEach {
			// What is said is read. A commit that fails is made up for by the next one.
			commit, done := context.WithTimeout(ctx, commitTimeMax)
			_ = client.CommitUncommittedOffsets(commit)
			done()
			committed = time.Now()
		}
	}
}

func sayRecords(records []*kgo.Record) {
	for first := 0; first < len(records); {
		read := readRecords{Partition: records[first].Partition, Offset: records[first].Offset}
		for _, record := range records[first:] {
			if record.Offset != read.Offset+int64(len(read.Values)) {
				break
			}
			read.Values = append(read.Values, record.Value)
		}
		first += len(read.Values)
		say(read)
	}
}
