package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	smallValueBytes = 256
	objectBytes     = 2 << 10
	// With --quick, stores have this many times fewer keys.
	quickDivisor = 25
	// Memory limit of a member in the row whose store is larger.
	memoryLimitBytes = 256 << 20
)

// stage describes the cluster and the store on which a row runs. Consecutive rows with equal stages share a
// cluster, until one of them has written to it.
type stage struct {
	keys, valueBytes int
	// TLS on all ports, and users.
	secure bool
	// TLS on all ports, where clients too must show a certificate. No users.
	mutualTLS bool
	// Time for a round trip between two members; 0 without relays.
	roundTrip time.Duration
	// Whether only one member is that far away, and whether Setstone prefers the zone of the others for its leader.
	oneFar, prefersNear bool
	// The log is cut behind a fresh snapshot, and each row sets the round trip.
	forJoining bool
	// Memory limit of each member; 0 for none.
	limitBytes int
	// Each key is written once, and the history is not compacted.
	fresh bool
	// All keys are attached to one lease.
	leased bool
	// The large store. It has one member, unless the row needs peers.
	large bool
	// The row cannot run on one member.
	needsPeers bool
	// Folder to which Setstone uploads its changes, or empty.
	backupTo string
}

type rowKind int

const (
	readRow rowKind = iota
	writeRow
	// One caller writes. The modest client does not run, because it would be the larger load.
	singleCallerRow
	// The calls of the table are delivered events, and the times are theirs.
	watchRow
	// Each of the following kinds measures in its own way, and has its own table.
	joinRow
	busyJoinRow
	memoryRow
	upkeepRow
	failoverRow
	backupRow
	ordinaryDayRow
	// From here on, an election does not fail the row.
	badDayRow
	kubernetesRow
	nodesHeldRow
	busyUpkeepRow
	automaticBackupRow
	leaderRow
)

type connector func(context.Context, *store) (load, error)

type row struct {
	// Short name for --only.
	id    string
	name  string
	kind  rowKind
	stage stage
	// A row has either a heavy client or its own measurement.
	connect connector
	measure measurement
}

type measurement func(context.Context, *store) (figures, error)

// rowList collects rows, and adds the size of the store to their names.
type rowList []row

func (l *rowList) add(id string, kind rowKind, on stage, connect connector, name string) {
	if on.keys > 0 {
		name = fmt.Sprintf("%s; store of %s keys of %s", name, grouped(float64(on.keys)), size(on.valueBytes))
	}
	*l = append(*l, row{id: id, name: name, kind: kind, stage: on, connect: connect})
}

func (l *rowList) addMeasured(id string, kind rowKind, on stage, measure measurement, name string) {
	l.add(id, kind, on, nil, name)
	(*l)[len(*l)-1].measure = measure
}

func goClient(count, connections int, work func(*store) call) connector {
	return func(ctx context.Context, s *store) (load, error) {
		l, err := connectCallers(ctx, s.access, count, connections, work(s))
		if err != nil {
			return nil, err
		}
		return l, nil
	}
}

func (b *benchmark) rustClient(count, connections int, work string) connector {
	return func(ctx context.Context, s *store) (load, error) {
		if b.rustLoad == "" {
			return nil, fmt.Errorf("%w: --rust-load is empty", errNotMeasured)
		}
		arguments := []string{work}
		for _, number := range []int{count, connections, len(s.revisions), smallValueBytes} {
			arguments = append(arguments, strconv.Itoa(number))
		}
		return startProcess(ctx, b.rustLoad, append(arguments, s.access.Endpoints...)...)
	}
}

func (b *benchmark) scaled(count int) int {
	if b.quick {
		return max(count/quickDivisor, 1)
	}
	return count
}

// shortened returns a time that --seconds does not change, or a fifth of it with --quick.
func (b *benchmark) shortened(full time.Duration) time.Duration {
	if b.quick {
		return full / 5
	}
	return full
}

// rows returns all rows, in the order in which they run.
func (b *benchmark) rows() []row {
	var rows rowList
	b.addEverydayRows(&rows)
	b.addExtremeRows(&rows)
	b.addOperationRows(&rows)
	b.addOrdinaryDayRows(&rows)
	b.addBadDayRows(&rows)
	b.addKubernetesRows(&rows)
	b.addLeaderRows(&rows)
	return rows
}

func (b *benchmark) addEverydayRows(rows *rowList) {
	add := rows.add
	add("ranges", readRow, stage{keys: b.scaled(100_000), valueBytes: smallValueBytes},
		goClient(16, allMembers, ranges(100)), "ranges of exactly 100 scattered keys, 16 callers")
	objects := stage{keys: b.scaled(50_000), valueBytes: objectBytes}
	add("pages", readRow, objects, goClient(4, allMembers, pages(500)), "open ranges with a limit of 500, 4 callers")
	period := b.scaled(10_000)
	add("churn", writeRow, objects,
		func(ctx context.Context, s *store) (load, error) { return connectChurn(ctx, s, int64(period)) },
		fmt.Sprintf("conditional updates, 32 callers, a watch with previous values, a compaction per %s updates",
			grouped(float64(period))))

	for _, roundTrip := range []time.Duration{20 * time.Millisecond, 2 * time.Millisecond} {
		far := stage{keys: b.scaled(1000), valueBytes: smallValueBytes, roundTrip: roundTrip}
		apart := fmt.Sprintf("members %d ms apart", roundTrip.Milliseconds())
		add(fmt.Sprint("far-small-", roundTrip), writeRow, far, goClient(64, allMembers, puts(smallValueBytes)),
			"puts of 256 B, 64 callers, "+apart)
		add(fmt.Sprint("far-large-", roundTrip), writeRow, far, goClient(32, allMembers, puts(64<<10)),
			"puts of 64 KiB, 32 callers, "+apart)
	}
	for _, roundTrip := range []time.Duration{2 * time.Millisecond, 20 * time.Millisecond} {
		rows.addMeasured(fmt.Sprint("join-", roundTrip), joinRow, stage{keys: objects.keys, valueBytes: objectBytes, forJoining: true},
			func(ctx context.Context, s *store) (figures, error) { return s.measureJoin(ctx, roundTrip) },
			fmt.Sprintf("a member without data gets a snapshot, members %d ms apart", roundTrip.Milliseconds()))
	}

	small, put := stage{keys: b.scaled(10_000), valueBytes: smallValueBytes}, puts(smallValueBytes)
	const on8, on128, crate = ", 128 callers on 8 connections", ", 128 callers on 128 connections", ", crate `etcd-client`"
	add("go-gets-8", readRow, small, goClient(128, 8, gets), "linearizable gets"+on8)
	add("go-gets-128", readRow, small, goClient(128, 128, gets), "linearizable gets"+on128)
	add("rust-gets", readRow, small, b.rustClient(128, 8, "get"), "linearizable gets"+on8+crate)
	add("go-puts-8", writeRow, small, goClient(128, 8, put), "puts"+on8)
	add("go-puts-128", writeRow, small, goClient(128, 128, put), "puts"+on128)
	add("rust-puts", writeRow, small, b.rustClient(128, 8, "put"), "puts"+on8+crate)
	add("go-txns", writeRow, small, goClient(128, 8, transactions), "transactions (compare, put)"+on8)
	add("rust-txns", writeRow, small, b.rustClient(128, 8, "txn"), "transactions (compare, put)"+on8+crate)
	add("go-single", singleCallerRow, small, goClient(1, 1, put), "puts of one caller at the leader")
	add("rust-single", singleCallerRow, small, b.rustClient(1, 1, "put"), "puts of one caller at the leader"+crate)

	secure := stage{keys: small.keys, valueBytes: smallValueBytes, secure: true}
	add("tls-gets", readRow, secure, goClient(128, 8, gets), "linearizable gets with TLS and users"+on8)
	add("tls-puts", writeRow, secure, goClient(128, 8, put), "puts with TLS and users"+on8)

	large := stage{keys: b.scaled(100_000), valueBytes: 4 << 10, limitBytes: memoryLimitBytes}
	add("memory-limit", readRow, large, goClient(16, allMembers, gets),
		fmt.Sprintf("linearizable gets of scattered keys, 16 callers, %s of values, members limited to %s",
			size(large.keys*large.valueBytes), size(large.limitBytes)))
}

// addExtremeRows adds the cheapest calls, the largest ones, and those with the most callers and watchers.
func (b *benchmark) addExtremeRows(rows *rowList) {
	small, crowd := stage{keys: b.scaled(10_000), valueBytes: smallValueBytes}, b.scaled(10_000)
	rows.add("local-gets", readRow, small, goClient(128, 8, serializableGets), "serializable gets, 128 callers")
	rows.add("crowd-gets", readRow, small, goClient(crowd, 8, serializableGets),
		fmt.Sprintf("serializable gets, %s callers", grouped(float64(crowd))))
	rows.add("first-100", readRow, small, first100, first100Name)
	rows.add("crowd-puts", writeRow, small, goClient(512, 8, puts(smallValueBytes)), "puts, 512 callers")
	rows.add("keep-alive", readRow, stage{keys: 100, valueBytes: smallValueBytes}, goClient(128, 8, renewals(128)), "renewals of leases, 128 callers")
	rows.add("whole-list", readRow, stage{keys: small.keys, valueBytes: 3 << 10},
		goClient(2, allMembers, pages(small.keys)), "lists of all keys, 2 callers")
	huge := stage{keys: b.scaled(100), valueBytes: 1 << 20}
	rows.add("huge-gets", readRow, huge, goClient(8, 8, gets), "linearizable gets, 8 callers")
	rows.add("huge-puts", writeRow, huge, goClient(8, 8, puts(huge.valueBytes)), "puts, 8 callers")

	for _, w := range []struct {
		id                               string
		watchers, keys, streams, writers int
	}{
		{"watch-100-of-one", 100, 1, 10, 8},
		{"watch-1k-of-1k", 1000, 1000, 10, 64},
		{"watch-10k-of-one", 10_000, 1, 100, 1},
		{"watch-100k-of-one", 100_000, 1, 100, 1},
		{"watch-100k-of-10k", 100_000, 10_000, 100, 64},
	} {
		watchers := b.scaled(w.watchers)
		rows.add(w.id, watchRow, stage{keys: b.scaled(w.keys), valueBytes: smallValueBytes},
			watches(watchers, w.streams, w.writers),
			fmt.Sprintf("events for %s watchers; writers: %d", grouped(float64(watchers)), w.writers))
	}
}

const first100Name = "the first 100 keys of an open range, serializable, 32 callers"

var first100 = goClient(32, 8, pages(100, clientv3.WithSerializable()))

// addOperationRows adds the large store, and what happens to members in operation.
func (b *benchmark) addOperationRows(rows *rowList) {
	empty := stage{fresh: true}
	rows.addMeasured("memory-puts", memoryRow, empty, b.measureMemory,
		fmt.Sprintf("resident memory after %s puts of new keys", grouped(float64(b.scaled(memoryPuts)))))
	empty.needsPeers = true
	rows.addMeasured("failover", failoverRow, empty, b.measureFailover, "the longest time without a write")
	rows.addMeasured("backup", backupRow, stage{keys: b.scaled(10_000), valueBytes: smallValueBytes, fresh: true}, b.measureUploads,
		"puts of 128 callers with uploads of changes, relative to those without")

	large := stage{keys: b.scaled(b.largeKeys), valueBytes: b.largeValueBytes, fresh: true, large: true}
	rows.add("large-store-gets", readRow, large, goClient(128, 8, serializableGets), "serializable gets, 128 callers, one member")
	rows.add("large-store-first-100", readRow, large, first100, first100Name+", one member")
	rows.addMeasured("large-store-upkeep", upkeepRow, large, measureUpkeep, "one member")
	large.needsPeers = true
	rows.addMeasured("joining", busyJoinRow, large, b.measureJoinUnderLoad, "a member without data joins beside 128 writers")
}

func (r row) identifier() string { return r.id }
