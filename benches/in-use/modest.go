package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// On a bad day, a call is a put and a get. This is the time for both.
	badDayTimeout    = 10 * time.Second
	badDayLease      = 5 * time.Second
	slowMilliseconds = 250
	// Rate of these calls. An ordinary day has the same ones.
	pairsPerSecond = 50
)

// modestConfig is the argument of the modest client's process.
type modestConfig struct {
	Access         access
	CallsPerSecond int
	// Whether the client counts failures instead of ending at one, and keeps a lease.
	BadDay bool
}

// startModest starts the client that measures latency. In its own process, the heavy client's goroutines and
// garbage do not delay it.
func startModest(ctx context.Context, config modestConfig) (load, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	argument, err := json.Marshal(config)
	if err != nil {
		return nil, err
	}
	return startProcess(ctx, self, "modest", string(argument))
}

// serveModest is the other side of startModest, for one run.
func serveModest(ctx context.Context, arguments []string) error {
	var config modestConfig
	if len(arguments) != 1 || json.Unmarshal([]byte(arguments[0]), &config) != nil || config.CallsPerSecond < 1 {
		return errors.New("only the benchmark starts the modest client")
	}
	client, err := config.Access.connect(config.Access.Endpoints...)
	if err != nil {
		return err
	}
	defer client.Close()
	// These calls open the connections.
	for number := range 2 * memberCount {
		if err := modestCall(ctx, client, number); err != nil {
			return err
		}
	}
	var lease *keptLease
	if config.BadDay {
		if lease, err = keepLease(ctx, client); err != nil {
			return err
		}
	}
	fmt.Println("{}")
	input, stop := bufio.NewScanner(os.Stdin), make(chan struct{})
	input.Scan()
	go func() {
		input.Scan()
		close(stop)
	}()
	var record latencies
	var failed atomic.Int64
	err = atFixedRate(time.Second/time.Duration(config.CallsPerSecond), stop, func(number int, due time.Time) {
		if !config.BadDay {
			record.add(due, modestCall(ctx, client, number))
			return
		}
		ctx, cancel := context.WithDeadline(ctx, due.Add(badDayTimeout))
		defer cancel()
		if modestCall(ctx, client, 0) != nil || modestCall(ctx, client, 1) != nil {
			failed.Add(1)
		}
		record.add(due, nil)
	})
	times, failure := record.take()
	if err = errors.Join(err, failure); err != nil {
		return fmt.Errorf("the modest client: %w", err)
	}
	result := summarize(times)
	if config.BadDay && result.P99 == 0 && len(times) > 0 {
		// A short disturbance has too few calls for a percentile.
		result.P99 = slices.Max(times)
	}
	fast, _ := slices.BinarySearch(times, slowMilliseconds)
	result.Failed, result.Slow = int(failed.Load()), len(times)-fast
	if config.BadDay && !lease.isAlive(ctx) {
		result.LostLeases = 1
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

// keptLease is a lease that etcd's client renews.
type keptLease struct {
	client *clientv3.Client
	id     clientv3.LeaseID
	// Whether the client has given up, because the lease has expired or no renewal was acknowledged in its time.
	lost atomic.Bool
}

func keepLease(ctx context.Context, client *clientv3.Client) (*keptLease, error) {
	id, err := grant(ctx, client, badDayLease)
	if err != nil {
		return nil, err
	}
	renewals, err := client.KeepAlive(ctx, id)
	if err != nil {
		return nil, err
	}
	lease := &keptLease{client: client, id: id}
	go func() {
		for range renewals {
		}
		lease.lost.Store(true)
	}()
	return lease, nil
}

func (l *keptLease) isAlive(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	left, err := l.client.TimeToLive(ctx, l.id)
	return err == nil && left.TTL >= 0 && !l.lost.Load()
}

// modestCall makes a put and a linearizable get in turn.
func modestCall(ctx context.Context, client *clientv3.Client, number int) error {
	return within(ctx, callTimeout, func(ctx context.Context) error {
		if number%2 == 0 {
			return errorOf(client.Put(ctx, "/modest", "value"))
		}
		return errorOf(client.Get(ctx, "/modest"))
	})
}

// latencies collects the times of calls, and the first failure.
type latencies struct {
	lock    sync.Mutex
	times   []float64
	failure error
}

// add records a call that has just returned. Its time counts from the instant at which it was due, so a stall
// shows in every call that it has delayed.
func (l *latencies) add(due time.Time, err error) {
	took := millisecondsSince(due)
	l.lock.Lock()
	defer l.lock.Unlock()
	l.times = append(l.times, took)
	if l.failure == nil {
		l.failure = err
	}
}

// take returns what was recorded since the last take.
func (l *latencies) take() (times []float64, failure error) {
	l.lock.Lock()
	defer l.lock.Unlock()
	times, failure = l.times, l.failure
	l.times, l.failure = nil, nil
	return times, failure
}
