package main

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/rand"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	smallGroups    = 10_000
	smallGroupSize = 10
)

// link is a connection on which one request at a time is under way.
type link struct {
	sync.Mutex
	connection net.Conn
}

// One address cannot open a connection for each member of the small groups.
var sharedLinks [1_000]link

// heartbeat is a member that fetches nothing. Members start within five seconds, so that their heartbeats are spread.
func heartbeat(coordinator, topic string, member int, group *ledger) {
	time.Sleep(time.Duration(rand.Int63n(int64(5 * time.Second))))
	stay(coordinator, new(link), topic, topic, member, group, 0)
}

// smallGroupMember is the same in one of many groups. The topic must have smallGroupSize partitions.
func smallGroupMember(coordinator, topic string, member int, group *ledger) {
	time.Sleep(time.Duration(rand.Int63n(int64(30 * time.Second))))
	number := (member - 1) / smallGroupSize
	name, first := fmt.Sprintf("%s-%d", topic, number), int32(number*smallGroupSize)
	stay(coordinator, &sharedLinks[member%len(sharedLinks)], name, topic, member, group, first)
}

// stay sends heartbeats for ever. The ledger counts the partitions of this group from `first`.
func stay(coordinator string, via *link, name, topic string, member int, group *ledger, first int32) {
	request := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	request.Version, request.Group, request.MemberID = 1, name, fmt.Sprintf("member-%015d", member)
	owned := []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for isFull := true; ; {
		if isFull {
			request.RebalanceTimeoutMillis, request.SubscribedTopicNames, request.Topics = 300_000, []string{topic}, owned
		}
		response := via.exchange(coordinator, request)
		err := kerr.ErrorForCode(response.ErrorCode)
		if isFull = kerr.IsRetriable(err); isFull {
			time.Sleep(time.Second)
			continue
		}
		check(err)
		request.MemberEpoch, request.RebalanceTimeoutMillis, request.SubscribedTopicNames, request.Topics = response.MemberEpoch, -1, nil, nil
		if response.Assignment == nil {
			time.Sleep(time.Duration(response.HeartbeatIntervalMillis) * time.Millisecond)
			continue
		}
		for _, it := range owned {
			for _, partition := range it.Partitions {
				group.release(member, []int32{first + partition})
			}
		}
		owned = owned[:0]
		for _, it := range response.Assignment.Topics {
			owned = append(owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: it.TopicID, Partitions: it.Partitions})
			for _, partition := range it.Partitions {
				group.take(member, first+partition)
			}
		}
		request.Topics = owned
	}
}

func (l *link) exchange(coordinator string, request kmsg.Request) *kmsg.ConsumerGroupHeartbeatResponse {
	l.Lock()
	defer l.Unlock()
	var err error
	if l.connection == nil {
		l.connection, err = net.Dial("tcp", coordinator)
		check(err)
	}
	_, err = l.connection.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("bench")).AppendRequest(nil, request, 0))
	check(err)
	var size uint32
	check(binary.Read(l.connection, binary.BigEndian, &size))
	frame := make([]byte, size)
	_, err = io.ReadFull(l.connection, frame)
	check(err)
	response := &kmsg.ConsumerGroupHeartbeatResponse{Version: 1}
	// After the correlation id and the header's empty list of tagged fields.
	check(response.ReadFrom(frame[5:]))
	return response
}
