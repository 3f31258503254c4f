package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Writers pause while more events than this are undelivered. etcd's client buffers events without a limit.
const maxUndeliveredEvents = 100_000

// watchLoad is writers, and watchers that are spread evenly over the keys. Each value begins with the time of its put.
type watchLoad struct {
	writers, streams    *callers
	expected, delivered atomic.Int64
	// Milliseconds from each put to its event, by watcher.
	times      [][]float64
	receivers  sync.WaitGroup
	endWatches context.CancelFunc
}

func watches(watchers, streams, writers int) connector {
	return func(ctx context.Context, s *store) (_ load, err error) {
		l, begun, rest := &watchLoad{times: make([][]float64, watchers)}, time.Now(), randomValue(smallValueBytes-8)
		put := func(ctx context.Context, client *clientv3.Client, _ int) error {
			if err := l.awaitEvents(ctx, maxUndeliveredEvents); err != nil {
				return err
			}
			l.expected.Add(int64(watchers / len(s.revisions)))
			value := string(binary.BigEndian.AppendUint64(nil, uint64(time.Since(begun)))) + rest
			return errorOf(client.Put(ctx, key(rand.N(len(s.revisions))), value))
		}
		if l.writers, err = connectCallers(ctx, s.access, writers, writers, put); err != nil {
			return nil, err
		}
		if l.streams, err = connectCallers(ctx, s.access, 0, streams, nil); err != nil {
			l.writers.close()
			return nil, err
		}
		ctx, l.endWatches = context.WithCancel(ctx)
		defer time.AfterFunc(stepTimeout, l.endWatches).Stop()
		err = parallel(ctx, streams, func(_ context.Context, stream int) error {
			for watcher := stream; watcher < watchers; watcher += streams {
				// Watch returns when the member has created the watcher.
				answers := l.streams.clients[stream].Watch(ctx, key(watcher%len(s.revisions)))
				l.receivers.Go(func() { l.receive(answers, watcher, begun) })
			}
			return nil
		})
		if err != nil {
			l.close()
			return nil, fmt.Errorf("creating the watchers: %w", err)
		}
		return l, nil
	}
}

func (l *watchLoad) receive(answers clientv3.WatchChan, watcher int, begun time.Time) {
	for answer := range answers {
		for _, event := range answer.Events {
			put := begun.Add(time.Duration(binary.BigEndian.Uint64(event.Kv.Value)))
			l.times[watcher] = append(l.times[watcher], millisecondsSince(put))
		}
		l.delivered.Add(int64(len(answer.Events)))
	}
}

func (l *watchLoad) awaitEvents(ctx context.Context, undelivered int64) error {
	return await(ctx, callTimeout, time.Millisecond, func(context.Context) error {
		if delivered, expected := l.delivered.Load(), l.expected.Load(); expected-delivered > undelivered {
			return fmt.Errorf("the watches have delivered %d of %d events", delivered, expected)
		}
		return nil
	})
}

// run returns when every event is delivered. Its calls are the events.
func (l *watchLoad) run(ctx context.Context, stop <-chan struct{}) (tally, error) {
	if _, err := l.writers.run(ctx, stop); err != nil {
		return tally{}, err
	}
	if err := l.awaitEvents(ctx, 0); err != nil {
		return tally{}, err
	}
	return summarize(slices.Concat(l.times...)), nil
}

func (l *watchLoad) close() {
	l.writers.close()
	l.streams.close()
	l.endWatches()
	l.receivers.Wait()
}
