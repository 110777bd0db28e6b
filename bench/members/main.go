// Many members of one consumer group in one process, for bench/groups.py.
//
//	members clients|heartbeats|small-groups BOOTSTRAP TOPIC PARTITIONS FETCH_WAIT
//
// Each line of the standard input is a number of members to add. The answer is a line of JSON, once the partitions are
// shared evenly again. `clients` are whole franz-go consumers. `heartbeats` only take part in the group, each over a
// connection of its own; BOOTSTRAP must be the coordinator. The group has the name of the topic. `small-groups` are
// such members in 10,000 groups of 10, which must be added at once.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	bootstrap, topic := os.Args[2], os.Args[3]
	partitions, err := strconv.Atoi(os.Args[4])
	check(err)
	member := map[string]func(string, string, int, *ledger){
		"clients": consume, "heartbeats": heartbeat, "small-groups": smallGroupMember,
	}[os.Args[1]]
	if os.Args[1] == "small-groups" {
		partitions *= smallGroups
	}
	group := newLedger(partitions)
	for members := 0; ; {
		var more int
		if _, err := fmt.Scan(&more); err != nil {
			return
		}
		began := time.Now()
		for range more {
			members++
			go member(bootstrap, topic, members, group)
		}
		for !group.isShared(members) {
			if time.Since(began) > 2*time.Minute {
				log.Fatal("the partitions are not shared after two minutes")
			}
			time.Sleep(10 * time.Millisecond)
		}
		check(json.NewEncoder(os.Stdout).Encode(group.report(began)))
	}
}

// consume never commits, so each new owner reads the one record of a partition.
func consume(bootstrap, topic string, member int, group *ledger) {
	release := func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		group.release(member, topics[topic])
	}
	fetchWait, err := time.ParseDuration(os.Args[5])
	check(err)
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.ConsumeTopics(topic),
		kgo.ConsumerGroup(topic), kgo.ServerSideBalancer(), kgo.DisableAutoCommit(), kgo.DisableClientMetrics(),
		// Without commits, only new metadata makes franz-go 1.22 give a dead coordinator up (docs/groups.md).
		kgo.MetadataMaxAge(15*time.Second), kgo.FetchMaxWait(fetchWait),
		kgo.BlockRebalanceOnPoll(), kgo.OnPartitionsRevoked(release), kgo.OnPartitionsLost(release))
	check(err)
	for {
		client.PollFetches(context.Background()).EachRecord(func(r *kgo.Record) { group.take(member, r.Partition) })
		client.AllowRebalance()
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
