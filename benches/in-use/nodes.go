package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	registry   = "/registry/"
	podBytes   = 12_000
	apiServers = 3
	// Time after which a write counts as failed. It also bounds the writes in flight.
	writeTimeout = 10 * time.Second
	// The p99 that a cluster must keep to hold its nodes.
	heldMilliseconds = 100
)

// resource is a kind of objects in Kubernetes.
type resource struct {
	name  string
	bytes int
	// Writes per second for 1,000 nodes.
	rate int
	// Revision of each object; 0 if it does not exist.
	revisions []atomic.Int64
}

// controlPlane imitates the API servers of a Kubernetes.
type controlPlane struct {
	clients [apiServers]*clientv3.Client
	// The rates of leases and nodes are the kubelet's defaults. Those of events and pods estimate a busy cluster.
	leases, nodes, events, pods resource
}

// connectControlPlane returns API servers for a store with this number of pods. The caller must close them.
func connectControlPlane(to access, pods int) (*controlPlane, error) {
	const mostNodes, mostEvents = 1 << 17, 100_000
	p := &controlPlane{
		leases: resource{"leases", 500, 100, make([]atomic.Int64, mostNodes)},
		nodes:  resource{"minions", 20_000, 3, make([]atomic.Int64, mostNodes)},
		events: resource{"events", 700, 80, make([]atomic.Int64, mostEvents)},
		pods:   resource{"pods", podBytes, 80, make([]atomic.Int64, pods)},
	}
	for index := range p.clients {
		client, err := to.connect(to.Endpoints...)
		if err != nil {
			p.close()
			return nil, err
		}
		p.clients[index] = client
	}
	return p, nil
}

func (p *controlPlane) close() {
	for _, client := range p.clients {
		if client != nil {
			client.Close()
		}
	}
}

// createPods writes all pods in random order.
func (p *controlPlane) createPods(ctx context.Context) error {
	const batch = 20
	order := rand.Perm(len(p.pods.revisions))
	return parallel(ctx, fillCallers, func(ctx context.Context, caller int) error {
		for at := caller * batch; at < len(order); at += fillCallers * batch {
			var puts []clientv3.Op
			numbers := order[at:min(at+batch, len(order))]
			for _, number := range numbers {
				puts = append(puts, clientv3.OpPut(objectKey(p.pods.name, number), object(number, podBytes)))
			}
			err := within(ctx, callTimeout, func(ctx context.Context) error {
				answer, err := p.clients[caller%apiServers].Txn(ctx).Then(puts...).Commit()
				for index := 0; err == nil && index < len(numbers); index++ {
					p.pods.revisions[numbers[index]].Store(answer.Header.Revision)
				}
				return err
			})
			if err != nil {
				return fmt.Errorf("creating the pods: %w", err)
			}
		}
		return nil
	})
}

// update replaces an object if it has the known revision. After a conflict it tries again, as an API server does.
func (r *resource) update(ctx context.Context, client *clientv3.Client, number int) error {
	name, value, known := objectKey(r.name, number), object(number, r.bytes), &r.revisions[number]
	for expected := known.Load(); ; {
		answer, err := client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(name), "=", expected)).
			Then(clientv3.OpPut(name, value)).Else(clientv3.OpGet(name)).Commit()
		if err != nil {
			return err
		}
		if answer.Succeeded {
			known.Store(answer.Header.Revision)
			return nil
		}
		expected = 0
		for _, found := range answer.Responses[0].GetResponseRange().Kvs {
			expected = found.ModRevision
		}
	}
}

// watch receives the changes of a resource, with their previous values, until ctx ends.
func (r *resource) watch(ctx context.Context, client *clientv3.Client) {
	// A watch ends if it falls behind a compaction.
	for ctx.Err() == nil {
		for range client.Watch(ctx, registry+r.name+"/", clientv3.WithPrefix(), clientv3.WithPrevKV()) {
		}
	}
}

// trial is a time in which the nodes of a cluster write.
type trial struct {
	nodes    int
	duration time.Duration
	// Whether it ends as soon as the p99 cannot be held.
	endsEarly bool
	// Work that takes the place of the compactions. The trial ends with it.
	beside func(context.Context) error
}

var errNotHeld = errors.New("too many writes were slow")

// run makes the writes of a trial, each timed from when it was due, while every API server watches every resource.
func (p *controlPlane) run(parent context.Context, t trial) (tally, error) {
	ctx, end := context.WithCancelCause(parent)
	var tasks, watchers sync.WaitGroup
	defer watchers.Wait()
	defer end(nil)
	var record latencies
	var failed atomic.Int64
	var slow stalls
	defer slow.log()
	planned := t.duration.Seconds() * float64(t.nodes*(p.leases.rate+p.nodes.rate+p.events.rate+p.pods.rate)) / 1000
	lasting, stop := context.WithTimeout(ctx, t.duration)
	defer stop()
	for _, r := range []*resource{&p.leases, &p.nodes, &p.events, &p.pods} {
		for _, client := range p.clients {
			watchers.Go(func() { r.watch(ctx, client) })
		}
		count := len(r.revisions)
		if r == &p.leases || r == &p.nodes {
			count = min(count, t.nodes)
		}
		write := func(number int, due time.Time) {
			writing, cancel := context.WithDeadline(ctx, due.Add(writeTimeout))
			defer cancel()
			err := r.update(writing, p.clients[number%apiServers], rand.N(count))
			if ctx.Err() != nil {
				// The end of the trial has cancelled the write.
				return
			}
			if err != nil {
				failed.Add(1)
			}
			isSlow := err != nil || millisecondsSince(due) > heldMilliseconds
			if record.add(due, nil); isSlow && float64(slow.add(due, time.Now())) > planned/100 && t.endsEarly {
				end(errNotHeld)
			}
		}
		tasks.Go(func() {
			if err := atFixedRate(1000*time.Second/time.Duration(t.nodes*r.rate), lasting.Done(), write); err != nil {
				end(err)
			}
		})
	}
	tasks.Go(func() {
		if t.beside == nil {
			failed.Add(p.compactEvery(lasting, t.duration/3))
		} else if err := t.beside(lasting); err != nil {
			end(err)
		}
		stop()
	})
	tasks.Wait()
	times, _ := record.take()
	result := summarize(times)
	result.Failed = int(failed.Load())
	return result, context.Cause(ctx)
}

// compactEvery compacts to the revision of one interval ago, until ctx ends. It returns the number of failed calls.
func (p *controlPlane) compactEvery(ctx context.Context, interval time.Duration) (failed int64) {
	for earlier := int64(0); ctx.Err() == nil; sleep(ctx, interval) {
		// The put gives each compaction a revision of its own.
		now, err := p.clients[0].Put(ctx, "/compacted", fmt.Sprint(earlier))
		if err == nil {
			if earlier > 0 {
				err = errorOf(p.clients[0].Compact(ctx, earlier))
			}
			earlier = now.Header.Revision
		}
		if err != nil && ctx.Err() == nil {
			failed++
		}
	}
	return failed
}
