package main

import (
	"slices"
	"sync"
	"time"
)

// stall is a time in which writes were slow.
type stall struct {
	// When its first slow write was due, and when its last one ended.
	from, to time.Time
	writes   int
	longest  time.Duration
}

// stalls collects slow writes, so that their times can be found in the members' logs.
type stalls struct {
	mutex sync.Mutex
	slow  []stall
}

// add notes a slow write, and returns the number of all.
func (s *stalls) add(due, ended time.Time) int {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.slow = append(s.slow, stall{due, ended, 1, ended.Sub(due)})
	return len(s.slow)
}

// merged joins the slow writes that overlap, in the order of time.
func (s *stalls) merged() (result []stall) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	slices.SortFunc(s.slow, func(a, b stall) int { return a.from.Compare(b.from) })
	for _, write := range s.slow {
		if len(result) == 0 || write.from.After(result[len(result)-1].to) {
			result = append(result, write)
			continue
		}
		last := &result[len(result)-1]
		last.writes, last.longest = last.writes+1, max(last.longest, write.longest)
		if write.to.After(last.to) {
			last.to = write.to
		}
	}
	return result
}

func (s *stalls) log() {
	for _, found := range s.merged() {
		logf("  stall at %s for %v: %d slow writes, the longest %v", found.from.UTC().Format("15:04:05.000"),
			found.to.Sub(found.from).Round(time.Millisecond), found.writes, found.longest.Round(time.Millisecond))
	}
}
