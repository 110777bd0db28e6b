package main

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// franzShare is the command `share` (see ../README.md).
func franzShare(a []string) error {
	// The client reports the outcome of acknowledgements by partition, not by record.
	var failed sync.Map
	client, err := franzClient(kgo.SeedBrokers(strings.Split(a[0], ",")...), kgo.ConsumeTopics(a[1]), kgo.ShareGroup(a[2]),
		kgo.FetchMaxWait(100*time.Millisecond), kgo.MetadataMinAge(250*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			for _, it := range results {
				if it.Err != nil {
					failed.Store(it.Partition, it.Err)
				}
			}
		}))
	if err != nil {
		return err
	}
	defer client.Close()
	running, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	for running.Err() == nil {
		records := client.PollFetches(running).Records()
		failed.Clear()
		poisoned := slices.ContainsFunc(records, func(r *kgo.Record) bool { return string(r.Value) == "poison" })
		var accepted []*kgo.Record
		for _, r := range records {
			say(map[string]any{"partition": r.Partition, "offset": r.Offset, "delivery": r.DeliveryCount(), "at": time.Now().UnixMicro()})
			status := kgo.AckRelease
			if !poisoned {
				status = franzOutcome(client, r)
			}
			r.Ack(status)
			if status == kgo.AckAccept {
				accepted = append(accepted, r)
			}
		}
		if err := client.FlushAcks(context.Background()); err != nil {
			return err
		}
		for _, r := range accepted {
			if _, refused := failed.Load(r.Partition); !refused {
				say(map[string]any{"partition": r.Partition, "offset": r.Offset, "accepted": true, "at": time.Now().UnixMicro()})
			}
		}
	}
	return nil
}

func franzOutcome(client *kgo.Client, r *kgo.Record) kgo.AckStatus {
	value := string(r.Value)
	if value == "release" || value == "release-once" && r.DeliveryCount() == 1 {
		return kgo.AckRelease
	}
	if value == "reject" {
		return kgo.AckReject
	}
	if ms, renew := strings.CutPrefix(value, "renew "); renew {
		for end := time.Now().Add(time.Duration(number(ms)) * time.Millisecond); time.Now().Before(end); {
			r.Ack(kgo.AckRenew)
			// A failure shows as a second delivery.
			_ = client.FlushAcks(context.Background())
			time.Sleep(100 * time.Millisecond)
		}
	}
	return kgo.AckAccept
}
