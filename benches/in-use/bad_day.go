package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime/debug"
	"strconv"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	badDayPrefix = "bad-day"
	// A key that is written once, after all others.
	quietKey = "/quiet"
	// Time for one heavy call. It only keeps the benchmark from hanging.
	heavyTimeout = 3 * time.Minute
	// Pause after a failed heavy call, so that quick refusals do not become a load of their own.
	failurePause = 50 * time.Millisecond
	// With the usual garbagePercent, 24 lists of 100 MB would fill the machine's memory.
	badDayGarbagePercent = 25
)

// scenario describes what disturbs the modest client: a sick disk or a heavy client.
type scenario struct {
	// Delay of each sync at the member with the index `sick`. The leader has the index 0.
	syncDelay time.Duration
	sick      int

	callers, connections int
	gzip                 bool
	work                 func(*store) call
	// Number of heavy calls. If it is 0, the callers repeat their calls for a fixed time.
	calls int
}

func (b *benchmark) addBadDayRows(rows *rowList) {
	add := func(id string, on stage, s scenario, name string) {
		on.keys, on.fresh, on.needsPeers = b.scaled(on.keys), true, true
		rows.addMeasured(badDayPrefix+"/"+id, badDayRow, on,
			func(ctx context.Context, store *store) (figures, error) { return b.measureBadDay(ctx, store, s) }, name)
	}
	small, objects := stage{keys: 1000, valueBytes: smallValueBytes}, stage{keys: 50_000, valueBytes: objectBytes}
	add("stuck-leader", small, scenario{syncDelay: time.Minute}, "the leader's syncs hang")
	add("slow-leader", small, scenario{syncDelay: 300 * time.Millisecond}, "the leader's syncs take 300 ms")
	add("slow-follower", small, scenario{syncDelay: 300 * time.Millisecond, sick: 1}, "a follower's syncs take 300 ms")

	list, all := pages(b.scaled(objects.keys)), clientv3.OpGet(objectPrefix, clientv3.WithPrefix())
	add("lists", objects, scenario{callers: 24, connections: 24, work: list}, "24 clients list all keys")
	// These lists have fewer clients, because each takes seconds of CPU time.
	add("gzip-lists", objects, scenario{callers: 8, connections: 8, gzip: true, work: list}, "8 clients list with gzip")
	add("json-lists", objects, scenario{callers: 8, work: jsonLists}, "8 clients list as JSON")
	add("txn-lists", objects, scenario{callers: 4, work: transactionLists(all, clientv3.OpPut("/listed", ""))},
		"4 callers list and write in one transaction")
	add("read-txn-lists", objects, scenario{callers: 4, work: transactionLists(all)}, "4 callers list in a transaction")
	add("sorts", stage{keys: 200_000, valueBytes: 512}, scenario{callers: 16, work: oldestKey}, "16 callers ask for the oldest key")

	flood := scenario{callers: b.scaled(1500), work: puts(64 << 10), calls: b.scaled(9000)}
	add("flood", small, flood, fmt.Sprintf("%d callers of one client put values of 64 KiB", flood.callers))
	flood.connections = b.scaled(300)
	add("spread-flood", small, flood, fmt.Sprintf("the flood, over %d connections", flood.connections))
	users := small
	users.secure = true
	add("users-spread", users, flood, fmt.Sprintf("the flood of another user, over %d connections", flood.connections))
	flood.connections = allMembers
	add("users-one", users, flood, "the flood of another user, through one client")

	add("usage", stage{keys: 1_000_000, valueBytes: smallValueBytes}, scenario{callers: 1, work: sumUp},
		"one caller asks again and again what fills the store")
	many := stage{keys: 500_000, valueBytes: smallValueBytes}
	add("delete", many, scenario{callers: 1, work: removeAll, calls: 1}, "one call deletes all keys")
	many.leased = true
	add("revoke", many, scenario{callers: 1, work: removeAll, calls: 1}, "one call revokes the lease of all keys")
	add("rewatch", stage{keys: 100_000, valueBytes: 1 << 10}, scenario{callers: 200, connections: 200, work: rewatch, calls: 200},
		"200 clients resume a watch at the first revision")
}

// measureBadDay reports what the modest client sees during a scenario. Failed calls and elections are results.
func (b *benchmark) measureBadDay(ctx context.Context, s *store, bad scenario) (result figures, err error) {
	defer debug.SetGCPercent(debug.SetGCPercent(badDayGarbagePercent))
	err = within(ctx, callTimeout, func(ctx context.Context) error { return errorOf(s.admin.Put(ctx, quietKey, "")) })
	if err = errors.Join(err, s.settle(ctx)); err != nil {
		return result, err
	}
	modest, err := startModest(ctx, modestConfig{Access: s.access, CallsPerSecond: pairsPerSecond, BadDay: true})
	if err != nil {
		return result, err
	}
	defer modest.close()
	termBefore, termErr := s.awaitLeader(ctx)
	_, resetErr := s.mebibytes(peakBytes)
	before, err := s.mebibytes(residentBytes)
	if err = errors.Join(err, termErr, resetErr); err != nil {
		return result, err
	}
	seen, err := beside(ctx, modest, func(ctx context.Context) (err error) {
		if bad.syncDelay > 0 {
			return delaySyncs(ctx, s.memberAt(s.access.Endpoints[bad.sick]), bad.syncDelay, b.shortened(20*time.Second))
		}
		result, err = b.runHeavy(ctx, s, bad)
		return err
	})
	if err != nil {
		return result, err
	}
	peaks, err := s.mebibytes(peakBytes)
	for index, peak := range peaks {
		result[growthMebibytes] = max(result[growthMebibytes], peak-before[index])
	}
	termAfter, termErr := s.awaitLeader(ctx)
	result[p99], result[elections] = seen.P99, float64(termAfter-termBefore)
	result[failedCalls], result[lostLeases] = float64(seen.Failed), float64(seen.LostLeases)
	result[failedPercent] = 100 * float64(seen.Failed) / float64(max(seen.Calls, 1))
	result[slowPercent] = 100 * float64(seen.Slow) / float64(max(seen.Calls, 1))
	return result, errors.Join(err, termErr)
}

// runHeavy returns the rate of the heavy client's successful calls, and the number of its failed ones.
func (b *benchmark) runHeavy(ctx context.Context, s *store, bad scenario) (result figures, err error) {
	to := s.access
	to.Gzip = bad.gzip
	if to.User != "" {
		// The heavy client is not the modest one's user.
		login, err := s.admin.Authenticate(ctx, "root", to.Password)
		if err != nil {
			return result, err
		}
		to.User, to.Password, to.Token = "", "", login.Token
	}
	heavy, err := connectCallers(ctx, to, bad.callers, bad.connections, bad.work(s))
	if err != nil {
		return result, err
	}
	defer heavy.close()
	var done, failed atomic.Int64
	begun := time.Now()
	err = parallel(ctx, bad.callers, func(ctx context.Context, caller int) error {
		call := func(ctx context.Context) error {
			return heavy.call(ctx, heavy.clients[caller%len(heavy.clients)], caller)
		}
		for next := caller; next < bad.calls || bad.calls == 0 && time.Since(begun) < b.shortened(8*time.Second); next += bad.callers {
			failure := within(ctx, heavyTimeout, call)
			if failure == nil {
				done.Add(1)
				continue
			}
			if failed.Add(1) == 1 {
				logf("a heavy call to %s has failed: %v", s.system, failure)
			}
			if err := sleep(ctx, failurePause); err != nil {
				return err
			}
		}
		return nil
	})
	result[callsPerSecond] = float64(done.Load()) / time.Since(begun).Seconds()
	result[failedHeavyCalls] = float64(failed.Load())
	if err == nil && b.quick && done.Load() == 0 {
		err = errors.New("no heavy call has succeeded in a tiny store")
	}
	if err == nil && bad.calls == 1 {
		// The members may still work on a large removal after they have answered.
		err = sleep(ctx, 2*time.Second)
	}
	return result, err
}

// delaySyncs lets strace delay each sync of a member. The end of strace releases the delayed calls.
func delaySyncs(ctx context.Context, m *member, delay, length time.Duration) error {
	var output bytes.Buffer
	tracer := newCommand("strace", "-f", "-q", "-o", "/dev/null", "-p", strconv.Itoa(m.process.Pid),
		"-e", "trace=fsync,fdatasync", "-e", fmt.Sprint("inject=fsync,fdatasync:delay_enter=", delay.Microseconds()))
	tracer.Stderr = &output
	if err := tracer.Start(); err != nil {
		return fmt.Errorf("a sick disk needs strace: %w", err)
	}
	err := sleep(ctx, length)
	tracer.Process.Kill()
	tracer.Wait()
	// Without this check, a missing permission would look like a store that is immune.
	if tracer.ProcessState.Exited() {
		return fmt.Errorf("strace has ended early; it must be allowed to trace member %s: %s", m.name, &output)
	}
	return err
}

// transactionLists returns a transaction whose first operation lists all objects.
func transactionLists(operations ...clientv3.Op) func(*store) call {
	return func(s *store) call {
		return func(ctx context.Context, client *clientv3.Client, _ int) error {
			answer, err := client.Txn(ctx).Then(operations...).Commit()
			if err == nil && len(answer.Responses[0].GetResponseRange().Kvs) != len(s.revisions) {
				return errors.New("a list lacks keys")
			}
			return err
		}
	}
}

// jsonLists lists all objects through the gateway, and discards the answer.
func jsonLists(s *store) call {
	body, _ := json.Marshal(map[string][]byte{
		"key": []byte(objectPrefix), "range_end": []byte(clientv3.GetPrefixRangeEnd(objectPrefix)),
	})
	return func(ctx context.Context, _ *clientv3.Client, caller int) error {
		url := s.url(s.members[caller%len(s.members)].client) + "/v3/kv/range"
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
		if err != nil {
			return err
		}
		request.Header = http.Header{"Content-Type": {"application/json"}, "Accept-Encoding": {"identity"}}
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		length, err := io.Copy(io.Discard, answer.Body)
		if err == nil && length < int64(len(s.revisions)*objectBytes) {
			return fmt.Errorf("the gateway has answered %s with only %d bytes", answer.Status, length)
		}
		return err
	}
}

// sumUp runs `setstone du`. etcd has no such call, so its client lists the keys.
func sumUp(s *store) call {
	return func(ctx context.Context, client *clientv3.Client, _ int) error {
		if s.system == etcdSystem {
			return errorOf(client.Get(ctx, objectPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly()))
		}
		return s.runCommand(ctx, "du", objectPrefix)
	}
}

func oldestKey(*store) call {
	return func(ctx context.Context, client *clientv3.Client, _ int) error {
		return errorOf(client.Get(ctx, objectPrefix, clientv3.WithFirstCreate()...))
	}
}

// removeAll removes all objects, by their lease if they have one. A watcher of one in 200 wants their previous values.
func removeAll(s *store) call {
	return func(ctx context.Context, client *clientv3.Client, _ int) (err error) {
		answers := client.Watch(ctx, key(0), clientv3.WithRange(key(len(s.revisions)/200)), clientv3.WithPrevKV())
		if s.lease != 0 {
			_, err = client.Revoke(ctx, s.lease)
		} else {
			_, err = client.Delete(ctx, objectPrefix, clientv3.WithPrefix())
		}
		if err != nil {
			return err
		}
		return awaitEvent(answers)
	}
}

func rewatch(*store) call {
	return func(ctx context.Context, client *clientv3.Client, _ int) error {
		// Revision 2 is the first write.
		return awaitEvent(client.Watch(ctx, quietKey, clientv3.WithRev(2)))
	}
}

func awaitEvent(answers clientv3.WatchChan) error {
	if answer := <-answers; len(answer.Events) == 0 {
		return cmp.Or(answer.Err(), errors.New("a watch has ended without an event"))
	}
	return nil
}
