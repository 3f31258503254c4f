package main

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	relayReadBytes = 256 << 10
	// Reads that a direction holds at once. The number is large, so that the members' windows limit the rate.
	relayQueuedReads = 8192
)

// relay forwards the connections of a listener to a target, and delays each direction by half of the round trip.
// It returns when the listener is closed. A connection ends when either member closes it.
func relay(listener net.Listener, target string, roundTrip *atomic.Int64) {
	relayByCaller(listener, target, func(net.Conn) *atomic.Int64 { return roundTrip })
}

// relayByCaller is relay with a round trip for each connection.
func relayByCaller(listener net.Listener, target string, roundTripOf func(net.Conn) *atomic.Int64) {
	for {
		caller, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer caller.Close()
			callee, err := net.DialTimeout("tcp", target, callTimeout)
			if err != nil {
				return
			}
			roundTrip := roundTripOf(caller)
			var directions sync.WaitGroup
			directions.Go(func() { forward(caller, callee, roundTrip) })
			directions.Go(func() { forward(callee, caller, roundTrip) })
			directions.Wait()
		}()
	}
}

type delayedBytes struct {
	content []byte
	due     time.Time
}

// forward copies one direction, and then closes the sink.
func forward(source, sink net.Conn, roundTrip *atomic.Int64) {
	defer sink.Close()
	timer, err := newAlarm()
	if err != nil {
		logf("a relay drops a connection: %v", err)
		return
	}
	defer timer.close()
	queue := make(chan delayedBytes, relayQueuedReads)
	go func() {
		defer close(queue)
		buffer := make([]byte, relayReadBytes)
		for {
			length, err := source.Read(buffer)
			if err != nil {
				return
			}
			queue <- delayedBytes{bytes.Clone(buffer[:length]), time.Now().Add(time.Duration(roundTrip.Load() / 2))}
		}
	}()
	for next := range queue {
		if err = timer.sleepUntil(next.due); err == nil {
			_, err = sink.Write(next.content)
		}
		if err != nil {
			// The reader fails next, and closes the queue.
			source.Close()
		}
	}
}
