package main

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// Time after which a call counts as failed.
	callTimeout = 30 * time.Second
	// Time for a step that prepares a row, such as a start or a compaction.
	stepTimeout = 2 * time.Minute
	// The same in the large store, whose members may have to read or receive 10 GB.
	largeStepTimeout = time.Hour
	pollInterval     = 20 * time.Millisecond
)

func sleep(ctx context.Context, duration time.Duration) error {
	select {
	case <-time.After(duration):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// within runs work with a deadline.
func within(ctx context.Context, limit time.Duration, work func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return work(ctx)
}

// timed runs work with a deadline, and returns how many seconds it took.
func timed(ctx context.Context, limit time.Duration, work func(context.Context) error) (float64, error) {
	begun := time.Now()
	err := within(ctx, limit, work)
	return time.Since(begun).Seconds(), err
}

// await repeats check until it returns nil. After the limit, it returns the last error of check.
func await(ctx context.Context, limit, interval time.Duration, check func(context.Context) error) error {
	return within(ctx, limit, func(ctx context.Context) error {
		for {
			err := check(ctx)
			if err == nil {
				return nil
			}
			if stopped := sleep(ctx, interval); stopped != nil {
				return fmt.Errorf("%w (the wait ended: %v)", err, stopped)
			}
		}
	})
}

// parallel runs work in several goroutines. The first error stops the others, and is returned.
func parallel(ctx context.Context, count int, work func(ctx context.Context, index int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var group sync.WaitGroup
	for index := range count {
		group.Go(func() {
			if err := work(ctx, index); err != nil {
				cancel(err)
			}
		})
	}
	group.Wait()
	return context.Cause(ctx)
}

// forEachIndex passes 0 to count-1 to work, on a limited number of goroutines. It stops at the first error.
func forEachIndex(ctx context.Context, count, callers int, work func(index int) error) error {
	var taken atomic.Int64
	return parallel(ctx, min(count, callers), func(ctx context.Context, _ int) error {
		for ctx.Err() == nil {
			index := int(taken.Add(1)) - 1
			if index >= count {
				break
			}
			if err := work(index); err != nil {
				return err
			}
		}
		return nil
	})
}

// alarm is a precise timer. Go's own timers wake an idle process up to a millisecond late, which is as long as
// a call or the delay of a relay.
type alarm struct {
	descriptor int
	file       *os.File
}

func newAlarm() (*alarm, error) {
	descriptor, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("creating a timer: %w", err)
	}
	return &alarm{descriptor, os.NewFile(uintptr(descriptor), "timer")}, nil
}

func (a *alarm) sleepUntil(instant time.Time) error {
	left := time.Until(instant)
	if left <= 0 {
		return nil
	}
	setting := unix.ItimerSpec{Value: unix.NsecToTimespec(left.Nanoseconds())}
	if err := unix.TimerfdSettime(a.descriptor, 0, &setting, nil); err != nil {
		return err
	}
	var expirations [8]byte
	_, err := a.file.Read(expirations[:])
	return err
}

func (a *alarm) close() { a.file.Close() }

// atFixedRate starts work once per interval until stop is closed, whether or not earlier work has returned.
// Work gets its number and the instant at which it was due. The function returns when all work has.
func atFixedRate(interval time.Duration, stop <-chan struct{}, work func(number int, due time.Time)) error {
	return atIntervals(func() time.Duration { return interval }, stop, work)
}

// atIntervals is atFixedRate with intervals that may differ.
func atIntervals(next func() time.Duration, stop <-chan struct{}, work func(number int, due time.Time)) error {
	timer, err := newAlarm()
	if err != nil {
		return err
	}
	defer timer.close()
	var group sync.WaitGroup
	defer group.Wait()
	for number, due := 0, time.Now(); ; number, due = number+1, due.Add(next()) {
		if err := timer.sleepUntil(due); err != nil {
			return err
		}
		select {
		case <-stop:
			return nil
		default:
			group.Go(func() { work(number, due) })
		}
	}
}
