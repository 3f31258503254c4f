package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	ordinaryDayPrefix  = "ordinary-day"
	ordinaryValueBytes = 600
)

// addOrdinaryDayRows adds loads far below saturation, where few calls share a message or a sync.
func (b *benchmark) addOrdinaryDayRows(rows *rowList) {
	// The load repeats itself with the period, so each phase lasts a whole number of them.
	add := func(id string, on stage, connect connector, period time.Duration, name string) {
		on.fresh = true
		rows.addMeasured(ordinaryDayPrefix+"/"+id, ordinaryDayRow, on,
			func(ctx context.Context, s *store) (figures, error) {
				return b.measureOrdinaryDay(ctx, s, connect, period)
			}, name)
	}
	const anyLength = time.Nanosecond
	far := stage{keys: b.scaled(1000), valueBytes: ordinaryValueBytes, roundTrip: 20 * time.Millisecond}
	add("far-steady-reads", far, b.steady(200, gets), anyLength, "200 linearizable gets a second, members 20 ms apart")
	add("far-steady-writes", far, b.steady(100, distinctPuts), anyLength, "100 puts a second, members 20 ms apart")

	near := stage{keys: b.scaled(10_000), valueBytes: ordinaryValueBytes}
	add("steady-reads", near, b.steady(1000, gets), anyLength, "1,000 linearizable gets a second")
	const writes = "200 puts a second, 3 watchers"
	add("steady-writes", near, b.watchedPuts(200), anyLength, writes)
	near.mutualTLS = true
	add("mutual-tls", near, b.watchedPuts(200), anyLength, writes+", mutual TLS on both ports")

	instances, contenders := b.scaled(3000), b.scaled(100)
	add("registry", stage{}, b.registry(instances), b.shortened(renewalPeriod),
		fmt.Sprintf("%s clients with a lease and a watch, %d changes a second", grouped(float64(instances)), registryChanges))
	add("mutex", stage{}, mutex(contenders), anyLength, fmt.Sprintf("%d sessions contend for one lock", contenders))
}

// measureOrdinaryDay counts in one phase and times in another, because counting slows each system call down.
// The first phase also warms the members up.
func (b *benchmark) measureOrdinaryDay(ctx context.Context, s *store, connect connector, period time.Duration) (result figures, err error) {
	// Members do not settle once the clients renew their leases.
	if err := s.settle(ctx); err != nil {
		return result, err
	}
	l, err := connect(ctx, s)
	if err != nil {
		return result, err
	}
	defer l.close()
	if result, err = s.countPerCall(ctx, l, roundUp(b.duration*3/10, period)); err != nil {
		return result, err
	}
	modest, err := startModest(ctx, modestConfig{Access: s.access, CallsPerSecond: pairsPerSecond, BadDay: true})
	if err != nil {
		return result, err
	}
	defer modest.close()
	seen, err := beside(ctx, modest, func(ctx context.Context) error {
		cpuBefore, beforeErr := s.cpuTime()
		begun := time.Now()
		calls, err := runFor(ctx, l, roundUp(b.duration, period))
		took := time.Since(begun)
		cpuAfter, afterErr := s.cpuTime()
		result[callsPerSecond] = float64(calls.Calls) / took.Seconds()
		result[cpuMicroseconds] = float64((cpuAfter - cpuBefore).Microseconds()) / float64(calls.Calls)
		result[p50], result[p99] = calls.P50, calls.P99
		return errors.Join(err, beforeErr, afterErr)
	})
	if err == nil && seen.Failed+seen.LostLeases > 0 {
		err = fmt.Errorf("the modest client has %d failed calls and %d lost leases", seen.Failed, seen.LostLeases)
	}
	result[modestP50] = seen.P50
	return result, err
}

// countPerCall runs a load, and returns what the members have done for each call. A count that cannot be had stays
// unknown, and the log says why.
func (c *cluster) countPerCall(ctx context.Context, l load, length time.Duration) (result figures, err error) {
	var pids []int
	for _, m := range c.members {
		pids = append(pids, m.process.Pid)
	}
	counters := map[figure]counter{
		packetsPerCall:         countPeerPackets(c.members),
		systemCallsPerCall:     countSystemCalls(pids),
		contextSwitchesPerCall: countContextSwitches(pids),
	}
	calls, err := runFor(ctx, l, length)
	// The end of a tracepoint takes tens of milliseconds, in which the members go on. So it comes last.
	for _, column := range []figure{packetsPerCall, contextSwitchesPerCall, systemCallsPerCall} {
		if count, unknown := counters[column](); unknown != nil {
			logf("%q is unknown for %s: %v", headings[column], c.system, unknown)
		} else if err == nil {
			result[column] = count / float64(calls.Calls)
		}
	}
	return result, err
}

// runFor runs a load for a fixed time. It fails if the load makes no call.
func runFor(ctx context.Context, l load, length time.Duration) (tally, error) {
	calls, err := beside(ctx, l, func(ctx context.Context) error { return sleep(ctx, length) })
	if err == nil && calls.Calls == 0 {
		err = errors.New("no call was made")
	}
	return calls, err
}

func roundUp(length, step time.Duration) time.Duration { return (length + step - 1).Truncate(step) }
