package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// measure runs a row. It fails if a call does, or if the term changes in a row that does not provoke that.
func (b *benchmark) measure(ctx context.Context, s *store, r row) (result figures, err error) {
	if s.system == setstoneSystem && r.writes() {
		if err := s.padLog(ctx, b.snapshotDueBytes()); err != nil {
			return result, err
		}
	}
	termBefore, err := s.findLeader(ctx)
	if err != nil {
		return result, err
	}
	if r.measure != nil {
		result, err = r.measure(ctx, s)
	} else {
		result, err = b.measureLoad(ctx, s, r)
	}
	if err != nil || r.kind == upkeepRow || r.kind == failoverRow || r.kind >= badDayRow {
		return result, err
	}
	termAfter, err := s.findLeader(ctx)
	if err == nil && termAfter != termBefore {
		err = fmt.Errorf("an election raised the term from %d to %d", termBefore, termAfter)
	}
	return result, err
}

func (r row) writes() bool { return r.kind == writeRow || r.kind == singleCallerRow }

func (b *benchmark) measureLoad(ctx context.Context, s *store, r row) (figures, error) {
	heavy, err := r.connect(ctx, s)
	if err != nil {
		return figures{}, err
	}
	defer heavy.close()
	if r.kind == singleCallerRow || r.kind == watchRow {
		return s.runPhase(ctx, phase{heavy: heavy, duration: b.duration, writes: true, needsSnapshot: r.writes()})
	}
	modest, err := startModest(ctx, modestConfig{Access: s.access, CallsPerSecond: b.modestRate})
	if err != nil {
		return figures{}, err
	}
	defer modest.close()
	if r.kind == writeRow {
		return s.runPhase(ctx, phase{heavy: heavy, modest: modest, duration: b.duration, writes: true, needsSnapshot: true})
	}
	// The modest client's puts would be a large part of the CPU time of a row that only reads. So latency has
	// a phase of its own, which also warms the caches for the other.
	result, err := s.runPhase(ctx, phase{heavy: heavy, modest: modest, duration: b.duration})
	if err != nil {
		return result, err
	}
	alone, err := s.runPhase(ctx, phase{heavy: heavy, duration: b.duration * 3 / 5})
	result[callsPerSecond], result[cpuMicroseconds] = alone[callsPerSecond], alone[cpuMicroseconds]
	return result, err
}

// phase is one uninterrupted run of the heavy client.
type phase struct {
	heavy load
	// Without a modest client, the times are those of the heavy client's calls.
	modest   load
	duration time.Duration
	// Whether the bytes that the disk writes are measured.
	writes bool
	// Whether Setstone's phase lasts until every member has made a snapshot.
	needsSnapshot bool
}

func (c *cluster) runPhase(ctx context.Context, p phase) (result figures, err error) {
	if err := c.settle(ctx); err != nil {
		return result, err
	}
	var snapshotsBefore []float64
	countsSnapshots := p.needsSnapshot && c.system == setstoneSystem
	if countsSnapshots {
		if snapshotsBefore, err = c.metric(ctx, snapshotsMade); err != nil {
			return result, err
		}
	}
	var writtenBefore float64
	if p.writes {
		writtenBefore = writtenBytes(c.folder)
	}
	cpuBefore, err := c.cpuTime()
	if err != nil {
		return result, err
	}
	var heavy, times tally
	var took, cpuAfter time.Duration
	begun, stopHeavy, stopModest := time.Now(), make(chan struct{}), make(chan struct{})
	tasks := []func(context.Context) error{
		func(ctx context.Context) error {
			defer close(stopHeavy)
			if err := sleep(ctx, p.duration); err != nil || !countsSnapshots {
				return err
			}
			return c.awaitSnapshot(ctx, snapshotsBefore)
		},
		func(ctx context.Context) (err error) {
			defer close(stopModest)
			if heavy, err = p.heavy.run(ctx, stopHeavy); err != nil {
				return err
			}
			took = time.Since(begun)
			cpuAfter, err = c.cpuTime()
			return err
		},
	}
	if p.modest != nil {
		tasks = append(tasks, func(ctx context.Context) (err error) {
			times, err = p.modest.run(ctx, stopModest)
			return err
		})
	}
	err = parallel(ctx, len(tasks), func(ctx context.Context, task int) error { return tasks[task](ctx) })
	if err != nil || heavy.Calls == 0 {
		return result, cmp.Or(err, errors.New("no call was made"))
	}
	if p.modest == nil {
		times = heavy
	}
	result[callsPerSecond] = float64(heavy.Calls) / took.Seconds()
	result[cpuMicroseconds] = float64((cpuAfter - cpuBefore).Microseconds()) / float64(heavy.Calls)
	result[p50], result[p99], result[p999] = times.P50, times.P99, times.P999
	if writtenBefore > 0 {
		result[diskBytesPerCall] = (writtenBytes(c.folder) - writtenBefore) / float64(heavy.Calls)
	}
	if countsSnapshots {
		result[snapshots], err = c.snapshotsSince(ctx, snapshotsBefore)
	}
	return result, err
}
