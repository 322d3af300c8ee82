// franz-go with its default timeouts during a rolling restart. benchmarks/load/restart_load.py describes the roles and the lines.
//
//	franz-go BOOTSTRAP restart NAME
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	restartPartitions = 3
	restartPause      = 50 * time.Millisecond
	// FlushAcks has no default timeout.
	flushTimeMax = 10 * time.Second
)

type role string

func (r role) succeeded(err error) bool {
	if err != nil && !errors.Is(err, context.Canceled) {
		fmt.Printf("%s error %q\n", r, err)
	}
	return err == nil
}

func (r role) produce(running context.Context, client *kgo.Client) {
	ctx := context.Background()
	for first := 0; running.Err() == nil; first += restartPartitions {
		time.Sleep(restartPause)
		var records []*kgo.Record
		for partition := range restartPartitions {
			records = append(records, &kgo.Record{Partition: int32(partition), Value: []byte(strconv.Itoa(first + partition))})
		}
		if r == "transactions" && !r.succeeded(client.BeginTransaction()) {
			continue
		}
		ok := r.succeeded(client.ProduceSync(ctx, records...).FirstErr())
		if r == "transactions" {
			if ok = ok && r.succeeded(client.EndTransaction(ctx, kgo.TryCommit)); !ok {
				r.succeeded(client.EndTransaction(ctx, kgo.TryAbort))
			}
		}
		if ok {
			r.report(records)
		}
	}
}

func (r role) consume(running context.Context, client *kgo.Client) {
	for running.Err() == nil {
		fetches := client.PollFetches(running)
		fetches.EachError(func(_ string, _ int32, err error) { r.succeeded(err) })
		r.report(fetches.Records())
		if r == "share" {
			fetches.EachRecord(func(record *kgo.Record) { record.Ack(kgo.AckAccept) })
			flushing, cancel := context.WithTimeout(running, flushTimeMax)
			r.succeeded(client.FlushAcks(flushing))
			cancel()
		} else {
			r.succeeded(client.CommitUncommittedOffsets(running))
		}
	}
}

func (r role) report(records []*kgo.Record) {
	for _, record := range records {
		fmt.Printf("%s record %s\n", r, record.Value)
	}
}

func restartLoad(bootstrap []string, name string) {
	var roles sync.WaitGroup
	start := func(r role, work func(role, context.Context, *kgo.Client), running context.Context, options ...kgo.Opt) {
		prefix := func() string { return time.Now().Format("15:04:05.000 ") + string(r) + " " }
		options = append(options, kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, prefix)))
		client, err := newClient(append(options, kgo.SeedBrokers(bootstrap...), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		if err != nil {
			panic(err)
		}
		roles.Go(func() {
			work(r, running, client)
			client.Close()
			fmt.Println(r, "closed")
		})
	}
	producing, stopProducing := context.WithCancel(context.Background())
	consuming, stopConsuming := context.WithCancel(context.Background())
	plain, transactional := name+"-producer", name+"-transactions"
	start("producer", role.produce, producing, kgo.DefaultProduceTopic(plain))
	start("transactions", role.produce, producing, kgo.DefaultProduceTopic(transactional), kgo.TransactionalID(name))
	start("classic", role.consume, consuming, kgo.ConsumeTopics(plain), kgo.ConsumerGroup(name+"-classic"), kgo.DisableAutoCommit())
	start("consumer", role.consume, consuming, kgo.ConsumeTopics(transactional), kgo.ConsumerGroup(name+"-consumer"),
		kgo.DisableAutoCommit(), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ServerSideBalancer())
	start("share", role.consume, consuming, kgo.ConsumeTopics(plain), kgo.ShareGroup(name+"-share"),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { role("share").succeeded(results.Error()) }))
	lines := bufio.NewScanner(os.Stdin)
	lines.Scan()
	stopProducing()
	lines.Scan()
	stopConsuming()
	roles.Wait()
}
