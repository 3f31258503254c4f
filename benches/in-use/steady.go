package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	registryPrefix, registryServices = "/services/", 30
	// Changes per second, and the size of each.
	registryChanges, registryValueBytes = 10, 200
	registryLease                       = 10 * time.Second
	// etcd's client renews a lease after a third of its life, and checks twice a second whether that is due.
	renewalPeriod = 3500 * time.Millisecond
	// Clients that connect at the same time. All at once would overflow the members' queues of new connections.
	connectingClients = 16
)

// steadyLoad is an open loop: calls start at random instants, whether or not earlier ones have returned.
// Its clients may also watch, and renew leases.
type steadyLoad struct {
	perSecond int
	// Equal seeds give equal instants, so both systems get the same bursts in a round.
	seed    uint64
	call    func(context.Context) error
	clients []*clientv3.Client
	// Number of watchers that get an event for each call.
	eventsPerCall, expectedEvents int64
	events, renewals              atomic.Int64
	// Whether a client has given up a lease.
	lostLease atomic.Bool
}

func (b *benchmark) steady(perSecond int, work func(*store) call) connector {
	return func(ctx context.Context, s *store) (load, error) { return b.connectSteady(ctx, s, perSecond, work(s)) }
}

// connectSteady returns a load whose one client calls the members in turn.
func (b *benchmark) connectSteady(ctx context.Context, s *store, perSecond int, work call) (*steadyLoad, error) {
	one, err := connectCallers(ctx, s.access, 0, allMembers, nil)
	if err != nil {
		return nil, err
	}
	return &steadyLoad{
		perSecond: perSecond, seed: uint64(b.round), clients: one.clients,
		call: func(ctx context.Context) error { return work(ctx, one.clients[0], 0) },
	}, nil
}

// distinctPuts returns a put that never repeats a value.
func distinctPuts(s *store) call {
	return func(ctx context.Context, client *clientv3.Client, _ int) error {
		return errorOf(client.Put(ctx, key(rand.N(len(s.revisions))), randomValue(ordinaryValueBytes)))
	}
}

// watchedPuts returns puts that a watcher at each member gets, with their previous values.
func (b *benchmark) watchedPuts(perSecond int) connector {
	return func(ctx context.Context, s *store) (load, error) {
		l, err := b.connectSteady(ctx, s, perSecond, distinctPuts(s))
		if err != nil {
			return nil, err
		}
		watchers, err := connectCallers(ctx, s.access, 0, memberCount, nil)
		if err == nil {
			l.clients, l.eventsPerCall = append(l.clients, watchers.clients...), memberCount
			err = l.watch(ctx, s, watchers.clients, func(int) string { return objectPrefix }, clientv3.WithPrevKV())
		}
		if err != nil {
			l.close()
			return nil, err
		}
		return l, nil
	}
}

// registry returns instances of services. Each has a connection and a key with a lease, and watches one service.
// Their number must be a multiple of registryServices.
func (b *benchmark) registry(instances int) connector {
	return func(ctx context.Context, s *store) (load, error) {
		clients, leases := make([]*clientv3.Client, instances), make([]clientv3.LeaseID, instances)
		service := func(number int) string { return fmt.Sprintf("%s%02d/", registryPrefix, number) }
		announce := func(ctx context.Context, instance int) error {
			name := fmt.Sprint(service(instance%registryServices), instance)
			return errorOf(clients[instance].Put(ctx, name, randomValue(registryValueBytes), clientv3.WithLease(leases[instance])))
		}
		watchers := instances / registryServices
		l := &steadyLoad{
			perSecond: registryChanges, seed: uint64(b.round), clients: clients, eventsPerCall: int64(watchers),
			call: func(ctx context.Context) error { return announce(ctx, rand.N(instances)) },
		}
		err := forEachClient(ctx, instances, func(ctx context.Context, instance int) (err error) {
			if clients[instance], err = s.access.connect(s.access.Endpoints[instance%len(s.members)]); err != nil {
				return err
			}
			if leases[instance], err = l.keepLease(ctx, clients[instance]); err != nil {
				return err
			}
			return announce(ctx, instance)
		})
		if err == nil {
			// Neighbours watch the same service, so its watchers are spread over the members.
			err = l.watch(ctx, s, clients, func(instance int) string { return service(instance / watchers) })
		}
		if err != nil {
			l.close()
			return nil, fmt.Errorf("connecting the instances: %w", err)
		}
		return l, nil
	}
}

// forEachClient prepares clients, a few at a time and each with a deadline.
func forEachClient(ctx context.Context, count int, prepare func(ctx context.Context, index int) error) error {
	return parallel(ctx, connectingClients, func(ctx context.Context, first int) error {
		for index := first; index < count; index += connectingClients {
			if err := within(ctx, callTimeout, func(ctx context.Context) error { return prepare(ctx, index) }); err != nil {
				return err
			}
		}
		return nil
	})
}

// keepLease grants a lease, which the client renews until it is closed.
func (l *steadyLoad) keepLease(ctx context.Context, client *clientv3.Client) (clientv3.LeaseID, error) {
	id, err := grant(ctx, client, registryLease)
	if err != nil {
		return 0, err
	}
	answers, err := client.KeepAlive(client.Ctx(), id)
	if err != nil {
		return 0, err
	}
	go func() {
		for range answers {
			l.renewals.Add(1)
		}
		l.lostLease.Store(true)
	}()
	return id, nil
}

// watch lets each client count the later events of a prefix, until it is closed.
func (l *steadyLoad) watch(ctx context.Context, s *store, clients []*clientv3.Client, prefix func(index int) string, options ...clientv3.OpOption) error {
	// Without a revision, a member that lags would also deliver earlier writes.
	err := within(ctx, callTimeout, func(ctx context.Context) error {
		now, err := s.admin.Get(ctx, "/ready")
		if err == nil {
			options = append(options, clientv3.WithPrefix(), clientv3.WithRev(now.Header.Revision+1))
		}
		return err
	})
	if err != nil {
		return err
	}
	return forEachClient(ctx, len(clients), func(ctx context.Context, index int) error {
		client := clients[index]
		// Watch returns when the member has created the watcher, or when the client is closed.
		defer context.AfterFunc(ctx, func() { client.Close() })()
		answers := client.Watch(client.Ctx(), prefix(index), options...)
		go func() {
			for answer := range answers {
				l.events.Add(int64(len(answer.Events)))
			}
		}()
		return context.Cause(ctx)
	})
}

// run returns when every event is delivered. Renewals count as calls, but are not timed.
func (l *steadyLoad) run(ctx context.Context, stop <-chan struct{}) (tally, error) {
	var record latencies
	renewalsBefore := l.renewals.Load()
	err := atIntervals(randomIntervals(l.perSecond, l.seed), stop, func(_ int, due time.Time) {
		record.add(due, within(ctx, callTimeout, l.call))
	})
	times, failure := record.take()
	if err = errors.Join(err, failure); err != nil {
		return tally{}, err
	}
	l.expectedEvents += int64(len(times)) * l.eventsPerCall
	err = await(ctx, callTimeout, time.Millisecond, func(context.Context) error {
		if delivered := l.events.Load(); delivered != l.expectedEvents {
			return fmt.Errorf("the watches have delivered %d events instead of %d", delivered, l.expectedEvents)
		}
		return nil
	})
	if l.lostLease.Load() {
		return tally{}, errors.New("a client has lost its lease")
	}
	result := summarize(times)
	result.Calls += int(l.renewals.Load() - renewalsBefore)
	return result, err
}

func (l *steadyLoad) close() { (&callers{clients: l.clients}).close() }

// randomIntervals returns the times between the calls of many independent users, who make perSecond calls on average.
func randomIntervals(perSecond int, seed uint64) func() time.Duration {
	source := rand.New(rand.NewPCG(seed, 0))
	return func() time.Duration {
		return time.Duration(source.ExpFloat64() * float64(time.Second) / float64(perSecond))
	}
}

// mutex returns sessions with a connection each. A call takes their one lock and releases it.
func mutex(contenders int) connector {
	return func(ctx context.Context, s *store) (load, error) {
		locks := make([]*concurrency.Mutex, contenders)
		l, err := connectCallers(ctx, s.access, contenders, contenders, func(ctx context.Context, _ *clientv3.Client, caller int) error {
			if err := locks[caller].Lock(ctx); err != nil {
				return err
			}
			return locks[caller].Unlock(ctx)
		})
		if err != nil {
			return nil, err
		}
		err = forEachClient(ctx, contenders, func(ctx context.Context, index int) error {
			// A session's default life. NewSession would grant the lease without a deadline.
			lease, err := grant(ctx, l.clients[index], time.Minute)
			if err != nil {
				return err
			}
			session, err := concurrency.NewSession(l.clients[index], concurrency.WithLease(lease))
			if err == nil {
				locks[index] = concurrency.NewMutex(session, "/lock")
			}
			return err
		})
		if err != nil {
			l.close()
			return nil, err
		}
		return l, nil
	}
}
