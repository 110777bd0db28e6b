package main

import (
	"slices"
	"sync"
	"time"
)

// ledger knows which member reads each partition. Members count from 1.
type ledger struct {
	sync.Mutex
	readers    []int
	releasedAt []time.Time
	// When a partition was last read for the first time.
	lastFirstRead time.Time
	// Since the last report: for each partition that has moved, the seconds in which no member read it.
	pauses []float64
}

func newLedger(partitions int) *ledger {
	return &ledger{readers: make([]int, partitions), releasedAt: make([]time.Time, partitions)}
}

func (l *ledger) take(member int, partition int32) {
	l.Lock()
	defer l.Unlock()
	if l.readers[partition] == member {
		return
	}
	l.readers[partition] = member
	if at := l.releasedAt[partition]; at.IsZero() {
		l.lastFirstRead = time.Now()
	} else {
		l.pauses = append(l.pauses, time.Since(at).Seconds())
	}
}

func (l *ledger) release(member int, partitions []int32) {
	l.Lock()
	defer l.Unlock()
	for _, partition := range partitions {
		if l.readers[partition] == member {
			l.readers[partition], l.releasedAt[partition] = 0, time.Now()
		}
	}
}

func (l *ledger) isShared(members int) bool {
	l.Lock()
	defer l.Unlock()
	loads := make([]int, members+1)
	for _, member := range l.readers {
		loads[member]++
	}
	return loads[0] == 0 && slices.Max(loads[1:])-slices.Min(loads[1:]) <= 1
}

func (l *ledger) report(began time.Time) map[string]any {
	l.Lock()
	defer l.Unlock()
	pauses := append([]float64{}, l.pauses...)
	l.pauses = nil
	return map[string]any{"all_read": l.lastFirstRead.Sub(began).Seconds(), "shared": time.Since(began).Seconds(), "pauses": pauses}
}
