package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const kubernetesPrefix = "kubernetes"

// addKubernetesRows adds the rows of a large Kubernetes.
func (b *benchmark) addKubernetesRows(rows *rowList) {
	on, pods := stage{fresh: true, large: true, needsPeers: true}, b.scaled(b.podMegabytes*1_000_000/podBytes)
	// The API servers call the first `members` members. The leader is the first.
	withPods := func(members int, measure func(context.Context, *store, *controlPlane, *figures) error) measurement {
		return func(ctx context.Context, s *store) (result figures, err error) {
			to := s.access
			to.Endpoints = to.Endpoints[:members]
			plane, err := connectControlPlane(to, pods)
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
	rows.addMeasured(kubernetesPrefix+"/store", kubernetesRow, on, withPods(memberCount, b.measureKubernetes),
		fmt.Sprintf("%s, and the writes of %s nodes", stored, grouped(float64(b.scaled(b.nodes)))))
	rows.addMeasured(kubernetesPrefix+"/nodes-held", nodesHeldRow, on, withPods(memberCount, b.measureNodesHeld), stored)
	for _, form := range []string{"plain", "encrypted"} {
		rows.addMeasured(kubernetesPrefix+"/backup-"+form, automaticBackupRow, on,
			withBackups(form == "encrypted", withPods(memberCount, b.measureAutomaticBackup)), stored+", "+form)
	}
	on.limitBytes = 2 << 30
	rows.addMeasured(kubernetesPrefix+"/upkeep", busyUpkeepRow, on, withPods(memberCount-1, b.measureBusyUpkeep),
		stored+", as much history, and 2 GiB of memory")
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
	result[longestCall] = writes.Longest
	result[cpuMicroseconds] = float64((after - before).Microseconds()) / float64(writes.Calls)
	result[anonymousMebibytes], result[volumeMebibytes] = slices.Max(memory), volume/(1<<20)
	follower := s.memberAt(s.access.Endpoints[1])
	return inTurn(ctx, follower, result, s.measureRestart, s.measureBackup, s.measureReplacement)
}

// measureBusyUpkeep writes every pod again. While the nodes write, it then restarts and replaces a follower that no API
// server calls, compacts the history, and saves a backup.
func (b *benchmark) measureBusyUpkeep(ctx context.Context, s *store, plane *controlPlane, result *figures) error {
	again, err := timed(ctx, largeStepTimeout, plane.createPods)
	if err != nil {
		return err
	}
	result[fillSeconds] += again
	term, termErr := s.awaitLeader(ctx)
	volume, volumeErr := diskBytes(s.dataFolder(s.members[0]))
	if err := errors.Join(termErr, volumeErr, s.settle(ctx)); err != nil {
		return err
	}
	called := plane.clients[0].Endpoints()
	follower := s.members[slices.IndexFunc(s.members, func(m *member) bool { return !slices.Contains(called, m.client) })]
	writes, err := plane.run(ctx, trial{nodes: b.scaled(b.nodes), duration: largeStepTimeout, beside: func(ctx context.Context) error {
		return inTurn(ctx, follower, result, s.measureRestart, s.measureReplacement, s.measureCompaction, s.measureBackup)
	}})
	if err != nil {
		return err
	}
	lastTerm, termErr := s.awaitLeader(ctx)
	memory, memoryErr := s.mebibytes(anonymousBytes)
	if err := errors.Join(termErr, memoryErr); err != nil {
		return err
	}
	result[p99], result[failedCalls], result[elections] = writes.P99, float64(writes.Failed), float64(lastTerm-term)
	result[longestCall] = writes.Longest
	result[anonymousMebibytes], result[volumeMebibytes] = slices.Max(memory), volume/(1<<20)
	return nil
}

// inTurn does some things to a follower, and stops at the first failure.
func inTurn(ctx context.Context, m *member, result *figures, steps ...func(context.Context, *member, *figures) error) error {
	for _, step := range steps {
		if err := step(ctx, m, result); err != nil {
			return err
		}
		logf("so far: %v", result)
	}
	return nil
}

func (c *cluster) measureRestart(ctx context.Context, m *member, result *figures) (err error) {
	m.end(syscall.SIGKILL)
	result[afterKillSeconds], err = c.startAgain(ctx, m)
	return errors.Join(err, c.connectAdmin())
}

// timedAt returns the seconds that a call to one member takes.
func (c *cluster) timedAt(ctx context.Context, m *member, call func(context.Context, *clientv3.Client) error) (float64, error) {
	client, err := c.access.connect(m.client)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	return timed(ctx, largeStepTimeout, func(ctx context.Context) error { return call(ctx, client) })
}

func (c *cluster) measureBackup(ctx context.Context, m *member, result *figures) (err error) {
	result[backupSeconds], err = c.timedAt(ctx, m, func(ctx context.Context, client *clientv3.Client) error {
		backup, err := client.SnapshotWithVersion(ctx)
		if err != nil {
			return err
		}
		return errors.Join(errorOf(io.Copy(io.Discard, backup.Snapshot)), backup.Snapshot.Close())
	})
	return err
}

// measureCompaction compacts all history, and waits until the member has removed it.
func (c *cluster) measureCompaction(ctx context.Context, m *member, result *figures) (err error) {
	result[compactionSeconds], err = c.timedAt(ctx, m, func(ctx context.Context, client *clientv3.Client) error {
		now, err := client.Get(ctx, "/")
		if err != nil {
			return err
		}
		return errorOf(client.Compact(ctx, now.Header.Revision, clientv3.WithCompactPhysical()))
	})
	return err
}

func (c *cluster) measureReplacement(ctx context.Context, m *member, result *figures) error {
	flags, err := c.empty(ctx, m)
	if err != nil {
		return err
	}
	before, beforeErr := loopbackBytes()
	result[joinSeconds], err = c.startAgain(ctx, m, flags...)
	after, afterErr := loopbackBytes()
	result[sentMebibytes] = (after - before) / (1 << 20)
	return errors.Join(err, beforeErr, afterErr, c.connectAdmin())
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
			logf("%s holds %d nodes for %v: %t (%d writes, %d failed, p50 %.0f ms, p99 %.0f ms)",
				s.system, nodes, duration, holds, writes.Calls, writes.Failed, writes.P50, writes.P99)
			return holds
		}
	}
	candidate := b.heldCandidate
	if candidate == 0 {
		candidate = largestHeld(holdsFor(30 * time.Second))
	}
	result[nodesHeld] = float64(confirmHeld(candidate, holdsFor(5*time.Minute)))
	return failure
}

// largestHeld searches with short trials.
func largestHeld(short func(nodes int) bool) int {
	const first, bisections = 500, 3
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
	return held
}

// confirmHeld lowers a number by a fifth at a time, until a long trial confirms it.
func confirmHeld(held int, long func(nodes int) bool) int {
	const least = 50
	for ; held >= least; held -= held / 5 {
		if long(held) {
			return held
		}
	}
	return 0
}
