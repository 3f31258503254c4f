package main

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestAnOrdinaryDayRunsOnlyByName(t *testing.T) {
	checkChosen(t, ordinaryDayRow, map[string]int{"": 0, "far,tls": 0, "ordinary-day": 7, "ordinary-day/far": 2})
}

func TestACountThatIsMissingIsShownAsUnknown(t *testing.T) {
	r, all := row{id: "steady", kind: ordinaryDayRow}, results{}
	all.add(r, etcdSystem, figures{packetsPerCall: 4, contextSwitchesPerCall: 9}, nil)
	all.add(r, setstoneSystem, figures{packetsPerCall: 2}, nil)
	for column, want := range map[figure]string{
		packetsPerCall: "4.00 → 2.00 (0.50)", systemCallsPerCall: "unknown", contextSwitchesPerCall: "9.00 → unknown",
	} {
		if got := all[r.id].cell(column); got != want {
			t.Errorf("%s: %q instead of %q", headings[column], got, want)
		}
	}
}

func TestRandomIntervalsKeepTheirRateAndRepeatWithTheirSeed(t *testing.T) {
	total := func(seed uint64) (sum time.Duration) {
		next := randomIntervals(1000, seed)
		for range 100_000 {
			sum += next()
		}
		return sum
	}
	if got := total(1); got.Round(5*time.Second) != 100*time.Second || got != total(1) || got == total(2) {
		t.Errorf("100,000 calls take %v, again %v, and with another seed %v", got, total(1), total(2))
	}
}

func TestASteadyLoadCountsRenewalsAndFailsWithACallOrALease(t *testing.T) {
	run := func(third func(*steadyLoad) error) (tally, int, error) {
		var calls atomic.Int64
		l, stop := &steadyLoad{perSecond: 1000, eventsPerCall: 2}, make(chan struct{})
		l.renewals.Store(100)
		l.call = func(context.Context) error {
			l.events.Add(2)
			if calls.Add(1) != 3 {
				return nil
			}
			close(stop)
			return third(l)
		}
		result, err := l.run(t.Context(), stop)
		return result, int(calls.Load()), err
	}
	if result, calls, err := run(func(l *steadyLoad) error { l.renewals.Add(5); return nil }); err != nil || result.Calls != calls+5 {
		t.Errorf("%d calls and 5 renewals count as %d: %v", calls, result.Calls, err)
	}
	if _, _, err := run(func(*steadyLoad) error { return io.EOF }); !errors.Is(err, io.EOF) {
		t.Errorf("a failed call: %v", err)
	}
	if _, _, err := run(func(l *steadyLoad) error { l.lostLease.Store(true); return nil }); err == nil {
		t.Error("a lost lease has passed")
	}
}

func TestEachPacketBetweenMembersCountsOnce(t *testing.T) {
	listen := func() net.Listener {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { listener.Close() })
		return listener
	}
	for _, isRelayed := range []bool{false, true} {
		peerPort, clientPort := listen(), listen()
		m := &member{peerListen: peerPort.Addr().String(), peer: peerPort.Addr().String()}
		if isRelayed {
			front := listen()
			m.peer = front.Addr().String()
			go relay(front, m.peerListen, new(atomic.Int64))
		}
		count := countPeerPackets([]*member{m})
		for address, listener := range map[string]net.Listener{m.peer: peerPort, clientPort.Addr().String(): clientPort} {
			caller, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			defer caller.Close()
			callee, err := listener.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer callee.Close()
			one := make([]byte, 1)
			for range 50 {
				if err := errors.Join(errorOf(caller.Write(one)), errorOf(callee.Read(one)),
					errorOf(callee.Write(one)), errorOf(caller.Read(one))); err != nil {
					t.Fatal(err)
				}
			}
		}
		// A busy machine may send a packet again. The relay's or the client's packets would add 100.
		if got, err := count(); err != nil || got < 100 || got >= 150 {
			t.Errorf("50 round trips are %v packets (relayed: %t): %v", got, isRelayed, err)
		}
	}
}

func TestPacketsAreUnknownIfABusyConnectionEnds(t *testing.T) {
	if got, err := (sentPackets{1: 150, 3: 7}).since(sentPackets{1: 100, 2: probePackets}); err != nil || got != 57 {
		t.Errorf("a probe has ended: %v, %v", got, err)
	}
	if got, err := (sentPackets{2: 5}).since(sentPackets{1: 100}); err == nil {
		t.Errorf("a busy connection has ended: %v", got)
	}
}

func TestSystemCallsOfLaterThreadsCountOrAllAreUnknown(t *testing.T) {
	const threads, calls = 32, 1000
	count := countSystemCalls([]int{os.Getpid()})
	var started, ended sync.WaitGroup
	started.Add(threads)
	for range threads {
		ended.Go(func() {
			// The thread belongs to this goroutine alone, and ends with it.
			runtime.LockOSThread()
			started.Done()
			started.Wait()
			for range calls {
				unix.Getppid()
			}
		})
	}
	ended.Wait()
	got, err := count()
	if err != nil {
		t.Logf("this user or kernel cannot count: %v", err)
	}
	if (err == nil) != (got >= threads*calls) {
		t.Errorf("%d system calls count as %v: %v", threads*calls, got, err)
	}
	if got, err := countSystemCalls([]int{-1})(); err == nil {
		t.Errorf("a process that does not exist has made %v system calls", got)
	}
}
