package main

import (
	"context"
	"io"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// franzSubscribe is the command `subscribe` (see ../README.md).
func franzSubscribe(a []string) error {
	tell := func(change string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(ctx context.Context, client *kgo.Client, topics map[string][]int32) {
			if change == "revoked" && len(topics) > 0 {
				// A failure shows as records that are read twice.
				_ = client.CommitUncommittedOffsets(ctx)
			}
			for topic, partitions := range topics {
				for _, partition := range partitions {
					say(map[string]any{"change": change, "topic": topic, "partition": partition, "at": time.Now().UnixMicro()})
				}
			}
		}
	}
	protocol := map[string]kgo.Opt{
		"consumer":    kgo.ServerSideBalancer(),
		"eager":       kgo.Balancers(kgo.RangeBalancer()),
		"cooperative": kgo.Balancers(kgo.CooperativeStickyBalancer()),
	}[a[3]]
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(a[0], ",")...), kgo.ConsumeTopics(a[1]), kgo.ConsumerGroup(a[2]), protocol,
		kgo.HeartbeatInterval(300 * time.Millisecond), kgo.AutoCommitInterval(500 * time.Millisecond), kgo.BlockRebalanceOnPoll(),
		kgo.FetchMaxWait(500 * time.Millisecond), kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.OnPartitionsAssigned(tell("assigned")), kgo.OnPartitionsRevoked(tell("revoked")), kgo.OnPartitionsLost(tell("lost"))}
	if strings.HasPrefix(a[1], "^") {
		options = append(options, kgo.ConsumeRegex())
	}
	if len(a) > 4 {
		options = append(options, kgo.InstanceID(a[4]))
	}
	client, err := franzClient(options...)
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	running, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	for running.Err() == nil {
		for _, r := range client.PollFetches(running).Records() {
			say(map[string]any{"topic": r.Topic, "partition": r.Partition, "offset": r.Offset})
		}
		client.AllowRebalance()
	}
	return nil
}
