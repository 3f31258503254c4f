package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	memoryPuts = 200_000
	// Number of restarts or failovers of each kind in a round. The round's figure is their median.
	repetitions = 3
	// Time for one write during a failover. So the row measures the cluster, not how long a client waits.
	failoverPatience = 100 * time.Millisecond
)

// measureMemory reads the resident memory after single puts of new keys.
func (b *benchmark) measureMemory(ctx context.Context, s *store) (result figures, err error) {
	var next atomic.Int64
	value, stop := randomValue(smallValueBytes), make(chan struct{})
	writers, err := connectCallers(ctx, s.access, 128, 8, func(ctx context.Context, client *clientv3.Client, _ int) error {
		return errorOf(client.Put(ctx, key(int(next.Add(1))), value))
	})
	if err != nil {
		return result, err
	}
	defer writers.close()
	writers.leastCalls = int64(b.scaled(memoryPuts))
	close(stop)
	if _, err := writers.run(ctx, stop); err != nil {
		return result, err
	}
	sizes, err := s.mebibytes(residentBytes)
	if err == nil {
		result[totalMebibytes], result[largestMebibytes] = sum(sizes), slices.Max(sizes)
	}
	return result, err
}

// measureUpkeep measures the memory of a single member, a snapshot, a compaction of all history, and restarts.
func measureUpkeep(ctx context.Context, s *store) (result figures, err error) {
	sizes, err := s.mebibytes(residentBytes)
	if err != nil {
		return result, err
	}
	result[largestMebibytes] = sizes[0]
	if result[saveSeconds], err = timed(ctx, largeStepTimeout, s.saveSnapshot); err != nil {
		return result, err
	}
	result[compactionSeconds], err = timed(ctx, largeStepTimeout, func(ctx context.Context) error {
		return errorOf(s.admin.Compact(ctx, slices.Max(s.revisions), clientv3.WithCompactPhysical()))
	})
	restart := func(signal syscall.Signal) float64 {
		var times [repetitions]float64
		for index := 0; index < repetitions && err == nil; index++ {
			s.members[0].end(signal)
			times[index], err = s.startAgain(ctx, s.members[0])
		}
		return median(times[:])
	}
	result[afterStopSeconds] = restart(syscall.SIGTERM)
	result[afterKillSeconds] = restart(syscall.SIGKILL)
	return result, err
}

func (c *cluster) saveSnapshot(ctx context.Context) error {
	snapshot, err := c.admin.SnapshotWithVersion(ctx)
	if err != nil {
		return err
	}
	defer snapshot.Snapshot.Close()
	file, err := os.Create(filepath.Join(c.folder, "snapshot.db"))
	if err != nil {
		return err
	}
	return errors.Join(errorOf(io.Copy(file, snapshot.Snapshot)), file.Sync(), file.Close(), os.Remove(file.Name()))
}

// measureFailover lets the leader hand over, and then kills the new one.
func (b *benchmark) measureFailover(ctx context.Context, s *store) (result figures, err error) {
	var handOvers, kills []float64
	for range b.scaled(repetitions) {
		first := s.access.Endpoints[0]
		pause, err := b.longestPause(ctx, s.cluster, s.handOver)
		if err != nil {
			return result, err
		}
		handOvers = append(handOvers, pause)
		if _, err := s.awaitLeader(ctx); err != nil || s.access.Endpoints[0] == first {
			return result, errors.Join(errors.New("no other member leads after the hand-over"), err)
		}
		leader := s.memberAt(s.access.Endpoints[0])
		pause, err = b.longestPause(ctx, s.cluster, func(context.Context, *clientv3.Client) error {
			leader.end(syscall.SIGKILL)
			return nil
		})
		kills = append(kills, pause)
		if err = errors.Join(err, errorOf(s.startAgain(ctx, leader))); err != nil {
			return result, err
		}
		if _, err := s.awaitLeader(ctx); err != nil {
			return result, err
		}
	}
	result[handOverMilliseconds], result[killMilliseconds] = median(handOvers), median(kills)
	return result, nil
}

func (c *cluster) handOver(ctx context.Context, leader *clientv3.Client) error {
	follower, err := c.admin.Status(ctx, c.access.Endpoints[1])
	if err != nil {
		return err
	}
	return errorOf(leader.MoveLeader(ctx, follower.Header.MemberId))
}

// longestPause returns the longest time between two acknowledged writes around an event, in milliseconds.
// One caller writes at each member. The event gets a client of the leader.
func (b *benchmark) longestPause(ctx context.Context, c *cluster, event func(context.Context, *clientv3.Client) error) (float64, error) {
	var lock sync.Mutex
	var last time.Time
	var longest float64
	writers, err := connectCallers(ctx, c.access, memberCount, memberCount, func(ctx context.Context, client *clientv3.Client, _ int) error {
		put := func(ctx context.Context) error { return errorOf(client.Put(ctx, "/failover", "value")) }
		if within(ctx, failoverPatience, put) != nil {
			return sleep(ctx, 2*time.Millisecond)
		}
		lock.Lock()
		defer lock.Unlock()
		longest, last = max(longest, millisecondsSince(last)), time.Now()
		return nil
	})
	if err != nil {
		return 0, err
	}
	defer writers.close()
	last = time.Now()
	_, err = beside(ctx, writers, func(ctx context.Context) error {
		return errors.Join(
			sleep(ctx, b.shortened(time.Second)),
			within(ctx, callTimeout, func(ctx context.Context) error { return event(ctx, writers.clients[0]) }),
			// Longer than an election of either system.
			sleep(ctx, 4*time.Second))
	})
	return max(longest, millisecondsSince(last)), err
}

// measureUploads compares the rate of puts in the store with that in a second cluster, which uploads its changes.
func (b *benchmark) measureUploads(ctx context.Context, plain *store) (result figures, err error) {
	on := stage{keys: len(plain.revisions), valueBytes: smallValueBytes, fresh: true, backupTo: b.backupTo}
	if on.backupTo != "" {
		// Members found no empty cluster beside the backups of an earlier round.
		on.backupTo = fmt.Sprintf("%s/%d", strings.TrimSuffix(on.backupTo, "/"), time.Now().UnixNano())
		if !strings.Contains(on.backupTo, "://") {
			if err = os.Mkdir(on.backupTo, 0o700); err != nil {
				return result, err
			}
		}
	} else if on.backupTo, err = os.MkdirTemp(plain.folder, "backups-"); err != nil {
		return result, err
	}
	err = b.withStore(ctx, setstoneSystem, on, func(uploading *store) error {
		var rates [2]float64
		for turn := range rates {
			index := (turn + b.round) % 2
			if rates[index], err = b.rateOfPuts(ctx, []*store{plain, uploading}[index]); err != nil {
				return err
			}
		}
		result[speedPercent] = 100 * rates[1] / rates[0]
		return uploading.checkRunning()
	})
	return result, err
}

// rateOfPuts measures the puts of 128 callers for a fixed time. It neither pads the log nor waits for a snapshot: a
// backup makes one, so that would treat a cluster with backups differently.
func (b *benchmark) rateOfPuts(ctx context.Context, s *store) (float64, error) {
	writers, err := goClient(128, 8, puts(smallValueBytes))(ctx, s)
	if err != nil {
		return 0, err
	}
	defer writers.close()
	measured, err := b.measure(ctx, s, row{kind: backupRow, measure: func(ctx context.Context, s *store) (figures, error) {
		return s.runPhase(ctx, phase{heavy: writers, duration: b.duration})
	}})
	return measured[callsPerSecond], err
}
