package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"time"
)

const kubernetesPrefix = "kubernetes"

// addKubernetesRows adds the rows of a large Kubernetes.
func (b *benchmark) addKubernetesRows(rows *rowList) {
	on, pods := stage{fresh: true, large: true, needsPeers: true}, b.scaled(b.podMegabytes*1_000_000/podBytes)
	withPods := func(measure func(context.Context, *store, *controlPlane, *figures) error) measurement {
		return func(ctx context.Context, s *store) (result figures, err error) {
			plane, err := connectControlPlane(s.access, pods)
			if err != nil {
				return result, err
			}
			defer plane.close()
			if result[fillSeconds], err = timed(ctx, largeStepTimeout, plane.createPods); err == nil {
				err = measure(ctx, s, plane, &result)
			}
			return result, err
		}
	}
	stored := fmt.Sprintf("%s pods of 12 KB", grouped(float64(pods)))
	rows.addMeasured(kubernetesPrefix+"/store", kubernetesRow, on, withPods(b.measureKubernetes),
		fmt.Sprintf("%s, and the writes of %s nodes", stored, grouped(float64(b.scaled(b.nodes)))))
	rows.addMeasured(kubernetesPrefix+"/nodes-held", nodesHeldRow, on, withPods(b.measureNodesHeld), stored)
}

// measureKubernetes lets the nodes write for a minute. Then it restarts a follower, saves its backup, and replaces it.
func (b *benchmark) measureKubernetes(ctx context.Context, s *store, plane *controlPlane, result *figures) error {
	if err := s.settle(ctx); err != nil {
		return err
	}
	before, err := s.cpuTime()
	if err != nil {
		return err
	}
	writes, err := plane.run(ctx, trial{nodes: b.scaled(b.nodes), duration: b.shortened(time.Minute)})
	if err != nil {
		return err
	}
	after, cpuErr := s.cpuTime()
	memory, memoryErr := s.mebibytes(anonymousBytes)
	volume, volumeErr := diskBytes(s.dataFolder(s.members[0]))
	if err := errors.Join(cpuErr, memoryErr, volumeErr, errorOf(s.awaitLeader(ctx))); err != nil {
		return err
	}
	result[p50], result[p99], result[failedCalls] = writes.P50, writes.P99, float64(writes.Failed)
	result[cpuMicroseconds] = float64((after - before).Microseconds()) / float64(writes.Calls)
	result[anonymousMebibytes], result[volumeMebibytes] = slices.Max(memory), volume/(1<<20)
	return s.measureFollower(ctx, s.memberAt(s.access.Endpoints[1]), result)
}

func (c *cluster) measureFollower(ctx context.Context, m *member, result *figures) (err error) {
	m.end(syscall.SIGKILL)
	if result[afterKillSeconds], err = c.startAgain(ctx, m); err != nil {
		return err
	}
	result[backupSeconds], err = timed(ctx, largeStepTimeout, func(ctx context.Context) error {
		client, err := c.access.connect(m.client)
		if err != nil {
			return err
		}
		defer client.Close()
		backup, err := client.SnapshotWithVersion(ctx)
		if err != nil {
			return err
		}
		return errors.Join(errorOf(io.Copy(io.Discard, backup.Snapshot)), backup.Snapshot.Close())
	})
	if err = errors.Join(err, c.connectAdmin()); err != nil {
		return err
	}
	flags, err := c.empty(ctx, m)
	if err != nil {
		return err
	}
	before, beforeErr := loopbackBytes()
	result[joinSeconds], err = c.startAgain(ctx, m, flags...)
	after, afterErr := loopbackBytes()
	result[sentMebibytes] = (after - before) / (1 << 20)
	return errors.Join(err, beforeErr, afterErr)
}

// measureNodesHeld finds the largest number of nodes whose writes keep their p99 for five minutes.
func (b *benchmark) measureNodesHeld(ctx context.Context, s *store, plane *controlPlane, result *figures) (failure error) {
	holdsFor := func(duration time.Duration) func(int) bool {
		if b.quick {
			duration /= quickDivisor
		}
		return func(nodes int) bool {
			if failure == nil {
				failure = s.settle(ctx)
			}
			if failure != nil {
				return false
			}
			writes, err := plane.run(ctx, trial{nodes: nodes, duration: duration, endsEarly: true})
			if !errors.Is(err, errNotHeld) {
				failure = err
			}
			holds := err == nil && writes.Failed == 0
			logf("%s holds %d nodes for %v: %t (%d writes, %d failed, p50 %.0f ms)",
				s.system, nodes, duration, holds, writes.Calls, writes.Failed, writes.P50)
			return holds
		}
	}
	result[nodesHeld] = float64(largestHeld(holdsFor(30*time.Second), holdsFor(5*time.Minute)))
	return failure
}

// largestHeld searches with short trials. Then it lowers the number by a fifth at a time, until a long trial confirms it.
func largestHeld(short, long func(nodes int) bool) int {
	const first, least, bisections = 500, 50, 3
	held, lost := 0, first
	for short(lost) {
		held, lost = lost, 2*lost
	}
	for range bisections {
		if middle := (held + lost) / 2; short(middle) {
			held = middle
		} else {
			lost = middle
		}
	}
	for ; held >= least; held -= held / 5 {
		if long(held) {
			return held
		}
	}
	return 0
}
