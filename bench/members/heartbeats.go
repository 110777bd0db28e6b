package main

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/rand"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// heartbeat is a member that fetches nothing. Members start within five seconds, so that their heartbeats are spread.
func heartbeat(coordinator, topic string, member int, group *ledger) {
	time.Sleep(time.Duration(rand.Int63n(int64(5 * time.Second))))
	connection, err := net.Dial("tcp", coordinator)
	check(err)
	request := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	request.Version, request.Group, request.MemberID = 1, topic, fmt.Sprintf("member-%015d", member)
	owned := []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for isFull := true; ; {
		if isFull {
			request.RebalanceTimeoutMillis, request.SubscribedTopicNames, request.Topics = 300_000, []string{topic}, owned
		}
		response := exchange(connection, request)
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
			group.release(member, it.Partitions)
		}
		owned = owned[:0]
		for _, it := range response.Assignment.Topics {
			owned = append(owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: it.TopicID, Partitions: it.Partitions})
			for _, partition := range it.Partitions {
				group.take(member, partition)
			}
		}
		request.Topics = owned
	}
}

func exchange(connection net.Conn, request kmsg.Request) *kmsg.ConsumerGroupHeartbeatResponse {
	_, err := connection.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("bench")).AppendRequest(nil, request, 0))
	check(err)
	var size uint32
	check(binary.Read(connection, binary.BigEndian, &size))
	frame := make([]byte, size)
	_, err = io.ReadFull(connection, frame)
	check(err)
	response := &kmsg.ConsumerGroupHeartbeatResponse{Version: 1}
	// After the correlation id and the header's empty list of tagged fields.
	check(response.ReadFrom(frame[5:]))
	return response
}
