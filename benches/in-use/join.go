package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// renewSnapshots defragments the members, so that both systems send only live data. Setstone then replaces its
// snapshot, and so sends no long log after it.
func (c *cluster) renewSnapshots(ctx context.Context) (err error) {
	if err := c.settle(ctx); err != nil {
		return err
	}
	var before []float64
	if c.system == setstoneSystem {
		if before, err = c.metric(ctx, snapshotsMade); err != nil {
			return err
		}
	}
	for _, m := range c.members {
		err := within(ctx, stepTimeout, func(ctx context.Context) error { return errorOf(c.admin.Defragment(ctx, m.client)) })
		if err != nil {
			return err
		}
	}
	if c.system == setstoneSystem {
		return c.awaitSnapshot(ctx, before)
	}
	return nil
}

// measureJoin replaces a follower by a member without data. It measures the time from the start of that process
// until it serves a linearizable read, and reads the time of the transfer from the member's metrics.
func (c *cluster) measureJoin(ctx context.Context, roundTrip time.Duration) (result figures, err error) {
	c.roundTrip.Store(int64(roundTrip))
	m := c.memberAt(c.access.Endpoints[1])
	if err := c.settle(ctx); err != nil {
		return result, err
	}
	flags, err := c.empty(ctx, m)
	if err != nil {
		return result, err
	}
	if result[joinSeconds], err = c.startAgain(ctx, m, flags...); err != nil {
		return result, err
	}
	result[transferSeconds], err = m.metric(ctx, "etcd_network_snapshot_receive_total_duration_seconds_sum")
	if err != nil || result[transferSeconds] == 0 {
		return result, errors.Join(fmt.Errorf("member %s caught up without a snapshot", m.name), err)
	}
	return result, c.connectAdmin()
}

// measureJoinUnderLoad measures how much a Setstone member without data slows down the writers at the other two.
func (b *benchmark) measureJoinUnderLoad(ctx context.Context, s *store) (result figures, err error) {
	var calls atomic.Int64
	m, others, put := s.memberAt(s.access.Endpoints[2]), s.access, puts(smallValueBytes)(s)
	others.Endpoints = others.Endpoints[:2]
	writers, err := connectCallers(ctx, others, 128, 8, func(ctx context.Context, client *clientv3.Client, caller int) error {
		defer calls.Add(1)
		return put(ctx, client, caller)
	})
	if err != nil {
		return result, err
	}
	defer writers.close()
	// Puts in each second.
	var during []float64
	_, err = beside(ctx, writers, func(ctx context.Context) error {
		base := b.shortened(4 * time.Second)
		if err := sleep(ctx, base); err != nil {
			return err
		}
		before := calls.Load()
		if _, err := s.empty(ctx, m); err != nil {
			return err
		}
		joined := make(chan error, 1)
		go func() {
			var err error
			result[joinSeconds], err = s.startAgain(ctx, m)
			joined <- err
		}()
		for calls.Store(0); len(during) == 0 || len(joined) == 0; {
			time.Sleep(time.Second)
			during = append(during, float64(calls.Swap(0)))
		}
		err := errors.Join(<-joined, sleep(ctx, base))
		usual := float64(before+calls.Load()) / (2 * base.Seconds())
		result[speedPercent] = 100 * sum(during) / float64(len(during)) / usual
		result[worstSpeedPercent] = 100 * slices.Min(during) / usual
		return err
	})
	return result, errors.Join(err, s.connectAdmin())
}

// empty ends a follower and removes its data. It returns the flags with which the member joins again.
func (c *cluster) empty(ctx context.Context, m *member) (flags []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	status, err := c.admin.Status(ctx, m.client)
	if err != nil {
		return nil, err
	}
	m.end(syscall.SIGKILL)
	if err := os.RemoveAll(c.dataFolder(m)); err != nil || c.system == setstoneSystem {
		return nil, err
	}
	// etcd needs an operator to replace a member.
	leader, err := c.access.connect(c.access.Endpoints[0])
	if err != nil {
		return nil, err
	}
	defer leader.Close()
	if _, err := leader.MemberRemove(ctx, status.Header.MemberId); err != nil {
		return nil, err
	}
	if err := addAgain(ctx, leader, c.url(m.peer)); err != nil {
		return nil, err
	}
	// The new member may ask the other follower for the members. A linearizable read makes sure that it knows them.
	return []string{"--initial-cluster-state", "existing"}, c.awaitServing(ctx, c.memberAt(c.access.Endpoints[2]))
}

// addAgain adds a member of etcd at the URL of a removed one. etcd derives the ID from the URL and the current second
// (computeMemberID in its package membership), and refuses the ID of a removed member with "member not found".
func addAgain(ctx context.Context, leader clientv3.Cluster, url string) error {
	return await(ctx, stepTimeout, pollInterval, func(ctx context.Context) error {
		return errorOf(leader.MemberAdd(ctx, []string{url}))
	})
}

func (c *cluster) memberAt(endpoint string) *member {
	return c.members[slices.IndexFunc(c.members, func(m *member) bool { return m.client == endpoint })]
}
