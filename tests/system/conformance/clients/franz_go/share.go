// franz-go as a share consumer that runs until standard input ends.
//
//	franz-go BOOTSTRAP share TOPIC GROUP
//
// It releases the first delivery of every fifth offset and accepts all other deliveries. It prints {"partition": N, "offset": N} for each
// accepted record, after the broker has responded to the acknowledgement.
package main

import (
	"context"
	"io"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func shareConsumer(options []kgo.Opt) {
	client, err := newClient(options...)
	if err != nil {
		panic(err)
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	say(map[string]any{"result": "ready"})
	for ctx.Err() == nil {
		var accepted []*kgo.Record
		for _, record := range client.PollFetches(ctx).Records() {
			if record.Offset%5 == 0 && record.DeliveryCount() == 1 {
				record.Ack(kgo.AckRelease)
			} else {
				record.Ack(kgo.AckAccept)
				accepted = append(accepted, record)
			}
		}
		if client.FlushAcks(ctx) != nil {
			return
		}
		for _, record := range accepted {
			say(map[string]any{"partition": record.Partition, "offset": record.Offset})
		}
	}
}
