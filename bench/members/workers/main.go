// Members of one share group that accept every record, for bench/shares.py.
//
//	workers BOOTSTRAP TOPIC MEMBERS RECORDS_PER_FETCH RECORDS
//
// It prints the seconds from the first delivery until RECORDS are accepted. The group has the name of the topic.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	bootstrap, topic := os.Args[1], os.Args[2]
	members, perFetch, total := number(os.Args[3]), number(os.Args[4]), int64(number(os.Args[5]))
	var accepted atomic.Int64
	began, done := sync.OnceValue(time.Now), make(chan struct{}, members)
	for range members {
		client, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.ConsumeTopics(topic), kgo.ShareGroup(topic),
			kgo.ShareMaxRecords(int32(perFetch)), kgo.ShareMaxRecordsStrict(), kgo.DisableClientMetrics(),
			kgo.FetchMaxWait(100*time.Millisecond))
		check(err)
		go func() {
			for {
				records := client.PollFetches(context.Background()).Records()
				if len(records) == 0 {
					continue
				}
				began()
				client.MarkAcks(kgo.AckAccept, records...)
				check(client.FlushAcks(context.Background()))
				if accepted.Add(int64(len(records))) >= total {
					done <- struct{}{}
				}
			}
		}()
	}
	select {
	case <-done:
		fmt.Println(time.Since(began()).Seconds())
	case <-time.After(5 * time.Minute):
		log.Fatalf("only %d of %d records were accepted in five minutes", accepted.Load(), total)
	}
}

func number(text string) int {
	value, err := strconv.Atoi(text)
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
