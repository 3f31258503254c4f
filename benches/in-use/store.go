package main

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	objectPrefix = "/registry/objects/"
	// Puts in a transaction that fills a store. The members accept 128, and 1.5 MiB.
	fillBatch, fillBytes = 100, 1 << 20
	fillCallers          = 8
	// Size of one write that pads Setstone's log.
	paddingBytes = 128 << 10
	// Distance from a snapshot at which padding ends. The slowest row writes this within a second.
	paddingMarginBytes = 256 << 10
	snapshotsMade      = "setstone_snapshots_made_total"
)

// key returns the name of an object. The example `load` in tests/clients uses the same names.
func key(number int) string { return fmt.Sprintf("%s%08d", objectPrefix, number) }

func randomValue(size int) string {
	value := make([]byte, size)
	cryptorand.Read(value)
	return string(value)
}

// store is a cluster with objects.
type store struct {
	*cluster
	// Revision of the last change of each object. Only fill and update keep it current.
	revisions []int64
	// Lease to which fill has attached the objects, or 0.
	lease clientv3.LeaseID
}

// fill writes all objects in random order, overwrites a random half, and compacts the history.
// Neighbours by name are then far apart on the disk, between the gaps of dead values.
// A fresh store gets only the first of these steps.
func fill(ctx context.Context, c *cluster, on stage) (*store, error) {
	s := &store{cluster: c, revisions: make([]int64, on.keys)}
	if on.leased {
		var err error
		if s.lease, err = grant(ctx, c.admin, time.Hour); err != nil {
			return nil, err
		}
	}
	batch := min(max(fillBytes/max(on.valueBytes, 1), 1), fillBatch)
	for _, order := range [][]int{rand.Perm(on.keys), rand.Perm(on.keys)[:on.keys/2]} {
		batches := slices.Collect(slices.Chunk(order, batch))
		err := parallel(ctx, fillCallers, func(ctx context.Context, caller int) error {
			for next := caller; next < len(batches); next += fillCallers {
				if err := s.putAll(ctx, batches[next], on.valueBytes); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("filling the store: %w", err)
		}
		if on.fresh {
			return s, nil
		}
	}
	return s, within(ctx, stepTimeout, func(ctx context.Context) error {
		return errorOf(c.admin.Compact(ctx, slices.Max(s.revisions), clientv3.WithCompactPhysical()))
	})
}

func grant(ctx context.Context, client *clientv3.Client, life time.Duration) (clientv3.LeaseID, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	lease, err := client.Grant(ctx, int64(life.Seconds()))
	if err != nil {
		return 0, err
	}
	return lease.ID, nil
}

func (s *store) putAll(ctx context.Context, objects []int, valueBytes int) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var puts []clientv3.Op
	for _, object := range objects {
		puts = append(puts, clientv3.OpPut(key(object), randomValue(valueBytes), clientv3.WithLease(s.lease)))
	}
	answer, err := s.admin.Txn(ctx).Then(puts...).Commit()
	if err != nil {
		return err
	}
	for _, object := range objects {
		s.revisions[object] = answer.Header.Revision
	}
	return nil
}

// update replaces an object if it has the known revision, as an API server does, and returns the new revision.
// Only one caller at a time may update an object.
func (s *store) update(ctx context.Context, client *clientv3.Client, object int, value string) (int64, error) {
	name, known := key(object), s.revisions[object]
	answer, err := client.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(name), "=", known)).
		Then(clientv3.OpPut(name, value)).
		Else(clientv3.OpGet(name)).
		Commit()
	if err != nil {
		return 0, err
	}
	if !answer.Succeeded {
		for _, found := range answer.Responses[0].GetResponseRange().Kvs {
			s.revisions[object] = found.ModRevision
		}
		return 0, fmt.Errorf("%s does not have the revision %d of its last acknowledged update", name, known)
	}
	s.revisions[object] = answer.Header.Revision
	return answer.Header.Revision, nil
}

// padLog grows Setstone's log until the first snapshot is nearly due. So a row of a few seconds contains a
// snapshot with the default settings. The padding is transactions whose condition fails: the store does not change.
func (c *cluster) padLog(ctx context.Context, dueBytes int) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	never := clientv3.Compare(clientv3.Version("/padding"), ">", 0)
	put := clientv3.OpPut("/padding", randomValue(paddingBytes))
	made, err := c.metric(ctx, snapshotsMade)
	if err != nil || slices.Max(made) > 0 {
		return err
	}
	for {
		sizes, err := c.metric(ctx, "setstone_log_bytes")
		if err != nil {
			return err
		}
		// Each pass writes three quarters of what is missing, so the framing of the log cannot make it overshoot.
		writes := (dueBytes - paddingMarginBytes - int(slices.Max(sizes))) * 3 / 4 / paddingBytes
		if writes <= 0 {
			return nil
		}
		err = parallel(ctx, fillCallers, func(ctx context.Context, caller int) error {
			for next := caller; next < writes; next += fillCallers {
				if _, err := c.admin.Txn(ctx).If(never).Then(put).Commit(); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("padding the log: %w", err)
		}
	}
}

// snapshotsSince returns the number of snapshots that every member has made since it had the counts `before`.
func (c *cluster) snapshotsSince(ctx context.Context, before []float64) (float64, error) {
	made, err := c.metric(ctx, snapshotsMade)
	if err != nil {
		return 0, err
	}
	for index := range made {
		made[index] -= before[index]
	}
	return slices.Min(made), nil
}

func (c *cluster) awaitSnapshot(ctx context.Context, before []float64) error {
	// Each poll costs the members CPU time, which counts for the row.
	return await(ctx, time.Minute, 250*time.Millisecond, func(ctx context.Context) error {
		made, err := c.snapshotsSince(ctx, before)
		if err == nil && made == 0 {
			return errors.New("a member has made no snapshot")
		}
		return err
	})
}

// settle waits until the members have finished earlier work: until they use less than a tenth of a core.
// Work that lasts longer than the limit counts for the next row.
func (c *cluster) settle(ctx context.Context) error {
	const interval, limit = 200 * time.Millisecond, 15 * time.Second
	last := -time.Hour
	for range int(limit / interval) {
		used, err := c.cpuTime()
		if err != nil || used-last < interval/10 {
			return err
		}
		last = used
		if err := sleep(ctx, interval); err != nil {
			return err
		}
	}
	logf("the members of %s are still busy after %v without a load", c.system, limit)
	return nil
}

// restartIn restarts the members in cgroups. A cached page counts for the cgroup that has read it first, so the
// members' files leave the page cache in between.
func (c *cluster) restartIn(ctx context.Context, groups memoryGroups) error {
	if _, err := c.findLeader(ctx); err != nil {
		return err
	}
	// The leader stops last, so that it waits for no successor.
	for index, endpoint := range slices.Backward(c.access.Endpoints) {
		m := c.memberAt(endpoint)
		m.end(syscall.SIGTERM)
		m.cgroup = groups[index]
	}
	if err := evictFromPageCache(c.folder); err != nil {
		return err
	}
	return c.startAll(ctx)
}
