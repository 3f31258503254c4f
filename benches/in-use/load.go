package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// tally is the outcome of one run of a load. Times are in milliseconds, and 0 if they are unknown.
type tally struct {
	Calls          int
	P50, P99, P999 float64
	Longest        float64
	// Only the modest client of a bad day reports these.
	Failed, Slow, LostLeases int
}

// load is a connected client. It can run several times.
type load interface {
	// run makes calls until stop is closed. It fails if one of them does.
	run(ctx context.Context, stop <-chan struct{}) (tally, error)
	close()
}

// beside runs a load for as long as work lasts.
func beside(ctx context.Context, l load, work func(context.Context) error) (result tally, err error) {
	stop := make(chan struct{})
	err = parallel(ctx, 2, func(ctx context.Context, task int) (err error) {
		if task == 0 {
			result, err = l.run(ctx, stop)
			return err
		}
		defer close(stop)
		return work(ctx)
	})
	return result, err
}

// call makes one call for the caller with this index, and checks the answer.
type call func(ctx context.Context, client *clientv3.Client, caller int) error

// allMembers stands for one client that sends its calls to the members in turn, as etcd's client does by default.
const allMembers = 0

// callers is a closed loop: each caller makes its next call when the previous one has returned.
type callers struct {
	count   int
	clients []*clientv3.Client
	call    call
	// The callers ignore stop until they have made this many calls.
	leastCalls int64
}

// connectCallers opens the connections to the members in turn, beginning with the leader.
func connectCallers(ctx context.Context, to access, count, connections int, work call) (*callers, error) {
	l := &callers{count: count, clients: make([]*clientv3.Client, max(connections, 1)), call: work}
	err := parallel(ctx, len(l.clients), func(ctx context.Context, index int) (err error) {
		endpoints := to.Endpoints
		if connections != allMembers {
			endpoints = []string{endpoints[index%len(endpoints)]}
		}
		if l.clients[index], err = to.connect(endpoints...); err != nil {
			return err
		}
		return within(ctx, callTimeout, func(ctx context.Context) error {
			return errorOf(l.clients[index].Get(ctx, "/ready"))
		})
	})
	if err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

func (l *callers) run(ctx context.Context, stop <-chan struct{}) (tally, error) {
	var calls atomic.Int64
	times := make([][]float64, l.count)
	err := parallel(ctx, l.count, func(ctx context.Context, caller int) error {
		client := l.clients[caller%len(l.clients)]
		for !isClosed(stop) || calls.Load() < l.leastCalls {
			begun := time.Now()
			err := within(ctx, callTimeout, func(ctx context.Context) error { return l.call(ctx, client, caller) })
			if err != nil {
				return err
			}
			times[caller] = append(times[caller], millisecondsSince(begun))
			calls.Add(1)
		}
		return nil
	})
	return summarize(slices.Concat(times...)), err
}

func (l *callers) close() {
	for _, client := range l.clients {
		if client != nil {
			client.Close()
		}
	}
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}

// read returns a call that reads from a random object on, and expects exactly `keys` keys.
func read(s *store, keys int, options func(first int) []clientv3.OpOption) call {
	return func(ctx context.Context, client *clientv3.Client, _ int) error {
		first := rand.N(len(s.revisions) - keys + 1)
		answer, err := client.Get(ctx, key(first), options(first)...)
		if err == nil && len(answer.Kvs) != keys {
			return fmt.Errorf("a read from %s returned %d keys instead of %d", key(first), len(answer.Kvs), keys)
		}
		return err
	}
}

func gets(s *store) call {
	return read(s, 1, func(int) []clientv3.OpOption { return nil })
}

func serializableGets(s *store) call {
	return read(s, 1, func(int) []clientv3.OpOption { return []clientv3.OpOption{clientv3.WithSerializable()} })
}

func ranges(keys int) func(*store) call {
	return func(s *store) call {
		return read(s, keys, func(first int) []clientv3.OpOption {
			return []clientv3.OpOption{clientv3.WithRange(key(first + keys))}
		})
	}
}

func pages(keys int, options ...clientv3.OpOption) func(*store) call {
	options = append(options, clientv3.WithRange(clientv3.GetPrefixRangeEnd(objectPrefix)), clientv3.WithLimit(int64(keys)))
	return func(s *store) call {
		return read(s, keys, func(int) []clientv3.OpOption { return options })
	}
}

func puts(valueBytes int) func(*store) call {
	return func(s *store) call {
		value := randomValue(valueBytes)
		return func(ctx context.Context, client *clientv3.Client, _ int) error {
			return errorOf(client.Put(ctx, key(rand.N(len(s.revisions))), value))
		}
	}
}

// renewals returns a call that renews the caller's lease. The first call of each caller grants it.
func renewals(count int) func(*store) call {
	return func(*store) call {
		leases := make([]clientv3.LeaseID, count)
		return func(ctx context.Context, client *clientv3.Client, caller int) (err error) {
			if leases[caller] == 0 {
				leases[caller], err = grant(ctx, client, time.Hour)
				return err
			}
			return errorOf(client.KeepAliveOnce(ctx, leases[caller]))
		}
	}
}

func transactions(s *store) call {
	value := randomValue(smallValueBytes)
	return func(ctx context.Context, client *clientv3.Client, _ int) error {
		name := key(rand.N(len(s.revisions)))
		exists := clientv3.Compare(clientv3.ModRevision(name), ">", 0)
		answer, err := client.Txn(ctx).If(exists).Then(clientv3.OpPut(name, value)).Commit()
		if err == nil && !answer.Succeeded {
			return errors.New("the store lacks " + name)
		}
		return err
	}
}
