// franz-go as any number of group members in one process: `franz-go BOOTSTRAP fleet`.
//
// tests/system/integration/fleets/hosts.py explains the lines on standard input and output.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const pollRecordsMax = 10

type fleetCommand struct {
	Op          string `json:"op"`
	Member      string `json:"member"`
	Group       string `json:"group"`
	Protocol    string `json:"protocol"`
	Assignor    string `json:"assignor"`
	InstanceID  string `json:"instance_id"`
	SessionMs   int64  `json:"session_ms"`
	RecordsMax  int    `json:"records_max"`
	RecordLimit bool   `json:"record_limit"`
}

func fleet(bootstrap []string) {
	stops := map[string]context.CancelFunc{}
	say(map[string]any{"event": "ready"})
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var command fleetCommand
		if err := json.Unmarshal(lines.Bytes(), &command); err != nil {
			panic(err)
		}
		if command.Op == "stop" {
			stops[command.Member]()
			continue
		}
		ctx, stop := context.WithCancel(context.Background())
		stops[command.Member] = stop
		go runMember(ctx, bootstrap, command)
	}
}

func memberOptions(bootstrap []string, command fleetCommand) []kgo.Opt {
	options := []kgo.Opt{kgo.SeedBrokers(bootstrap...), kgo.ClientID(command.Group), kgo.ConsumeTopics(command.Group)}
	if command.Protocol == "share" {
		if command.RecordLimit {
			options = append(options, kgo.ShareMaxRecords(pollRecordsMax), kgo.ShareMaxRecordsStrict())
		}
		return append(options, kgo.ShareGroup(command.Group))
	}
	options = append(options, kgo.ConsumerGroup(command.Group), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if command.InstanceID != "" {
		options = append(options, kgo.InstanceID(command.InstanceID))
	}
	if command.Protocol == serverSide {
		return append(options, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
	}
	options = append(options, kgo.SessionTimeout(time.Duration(command.SessionMs)*time.Millisecond))
	if command.Assignor == "range" {
		return append(options, kgo.Balancers(kgo.RangeBalancer()))
	}
	return append(options, kgo.Balancers(kgo.CooperativeStickyBalancer()))
}

func runMember(ctx context.Context, bootstrap []string, command fleetCommand) {
	client, err := newClient(memberOptions(bootstrap, command)...)
	if err != nil {
		panic(err)
	}
	for count := 0; ctx.Err() == nil && count < command.RecordsMax; {
		fetches := client.PollRecords(ctx, pollRecordsMax)
		// franz-go recovers from every error that a poll reports.
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Fprintln(os.Stderr, command.Member, err) })
		handled := []string{}
		for _, record := range fetches.Records() {
			count++
			if command.Protocol != "share" || acknowledge(record) == kgo.AckAccept {
				handled = append(handled, string(record.Key))
			}
		}
		if len(handled) > 0 {
			say(map[string]any{"event": "handled", "member": command.Member, "jobs": handled})
		}
	}
	client.Close()
	say(map[string]any{"event": "closed", "member": command.Member})
}

func acknowledge(record *kgo.Record) kgo.AckStatus {
	kind, _, _ := strings.Cut(string(record.Key), "-")
	status := kgo.AckAccept
	if kind == "rejected" {
		status = kgo.AckReject
	} else if kind == "failing" || (kind == "flaky" && record.DeliveryCount() == 1) {
		status = kgo.AckRelease
	}
	record.Ack(status)
	return status
}
