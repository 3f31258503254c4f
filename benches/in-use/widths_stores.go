package main

import (
	"slices"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// storeFixtures returns the rows whose input is a store: reads, commands and upkeep.
func storeFixtures() []fixture {
	return []fixture{
		{unit: "keys", small: 1000, large: 100_000, fill: fillWithHistory(keyValueBytes),
			rows: slices.Concat(sortRows(), rangeRows(), statusRows(), commandRows(), upkeepRows())},
		{unit: "objects of 4 KiB", small: 100, large: 10_000, fill: fillWithHistory(objectValueBytes), rows: objectRows()},
		{unit: "keys", small: 2000, large: 20_000, fill: fillWithHistory(keyValueBytes), rows: []widthRow{
			{"delete-prefix-prev", growingJob, deleting(clientv3.WithPrevKV())},
		}},
		{unit: "keys", small: 200, large: 2000, fill: fillWithOneLargeValue, rows: []widthRow{
			{"cmd-range-one-large", growingJob, running("etcdctl "+getAll, getAll)},
		}},
		{unit: "revisions", small: 200, large: 20_000, fill: fillHotKey, rows: hotKeyRows()},
		prefixFixture(),
		timeFixture(),
	}
}

func fillWithOneLargeValue(s *subject, n int) {
	fillOnce(s, n)
	s.put(filledPrefix+"large", textValue(0, 60_000))
}

func sortRows() (rows []widthRow) {
	for target, name := range []string{"key", "version", "create", "mod", "value"} {
		order := clientv3.WithSort(clientv3.SortTarget(target), clientv3.SortDescend)
		limitedJob := growingJob
		// Only the last keys can be found without a visit to all.
		if name == "key" {
			limitedJob = fixedJob
		}
		rows = append(rows,
			widthRow{"sort-" + name, growingJob, ranging(order)},
			widthRow{"sort-" + name + "-limit", limitedJob, ranging(order, clientv3.WithLimit(10))})
	}
	return rows
}

func rangeRows() []widthRow {
	return []widthRow{
		{"get", fixedJob, getScattered},
		{"pages", growingJob, paging(5000)},
		{"range", growingJob, ranging()},
		{"range-limit", fixedJob, ranging(clientv3.WithLimit(10))},
		{"range-stream", growingJob, streamRange},
		{"count-only", fixedJob, ranging(clientv3.WithCountOnly())},
		{"keys-only", growingJob, ranging(clientv3.WithKeysOnly())},
		{"keys-only-sorted", growingJob, ranging(clientv3.WithKeysOnly(), clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend))},
		{"filter-mod", growingJob, rangingAtFirstValues(clientv3.WithMinModRev)},
		{"filter-create", growingJob, rangingAtFirstValues(clientv3.WithMinCreateRev)},
		{"old-get", fixedJob, func(s *subject, n int) {
			next := scattered(n)
			s.timeReads(func() int { return s.get(filledKey(next()), clientv3.WithRev(s.firstValuesAt)) })
		}},
		{"old-range", growingJob, rangingAtFirstValues(clientv3.WithRev)},
		{"old-range-limit", fixedJob, rangingAtFirstValues(clientv3.WithRev, clientv3.WithLimit(10))},
		{"old-count", growingJob, rangingAtFirstValues(clientv3.WithRev, clientv3.WithCountOnly())},
		{"txn-compare-range", growingJob, comparingAll(clientv3.Compare(clientv3.ModRevision(filledPrefix), ">", 0))},
		{"txn-compare-values", growingJob, comparingAll(clientv3.Compare(clientv3.Value(filledPrefix), "!=", ""))},
		{"txn-range-put", growingJob, func(s *subject, _ int) {
			s.timeWrites(func() int {
				return s.txn(nil, clientv3.OpGet(filledPrefix, clientv3.WithPrefix()), clientv3.OpPut("other", ""))
			})
		}},
		{"replay", growingJob, replaying()},
		{"replay-prev", growingJob, replaying(clientv3.WithPrevKV())},
		{"replay-one-key", fixedJob, func(s *subject, _ int) { s.timeReplay(filledKey(0), 2) }},
		{"json-range", growingJob, rangeAsJSON},
		{"json-replay", growingJob, replayAsJSON},
	}
}

func statusRows() []widthRow {
	maintenance := func(s *subject) pb.MaintenanceClient { return pb.NewMaintenanceClient(s.ActiveConnection()) }
	return []widthRow{
		{"status", fixedJob, reading(func(s *subject) { must(maintenance(s).Status(s.ctx, &pb.StatusRequest{})) })},
		{"member-list", fixedJob, reading(func(s *subject) { must(s.MemberList(s.ctx)) })},
		{"alarm-list", fixedJob, reading(func(s *subject) { must(s.AlarmList(s.ctx)) })},
		{"hash", growingJob, reading(func(s *subject) { must(maintenance(s).Hash(s.ctx, &pb.HashRequest{})) })},
		{"hash-kv", growingJob, reading(hashKeys)},
		{"snapshot", growingJob, reading(discardSnapshot)},
		{"http-metrics", fixedJob, scraping("/metrics")},
		{"http-health", fixedJob, scraping("/health")},
		{"http-readyz", fixedJob, scraping("/readyz")},
		{"http-livez", fixedJob, scraping("/livez")},
	}
}

func commandRows() []widthRow {
	return []widthRow{
		{"cmd-get", fixedJob, running("etcdctl get "+filledKey(0), "get "+filledKey(0))},
		{"cmd-put", fixedJob, running("etcdctl put other 1", "put other 1")},
		{"cmd-range", growingJob, running("etcdctl "+getAll, getAll)},
		{"cmd-range-own-json", growingJob, running("etcdctl "+getAll+" -w json", getAll+" --json")},
		{"cmd-range-simple", growingJob, runningAsEtcdctl(getAll)},
		{"cmd-range-json", growingJob, runningAsEtcdctl(getAll + " -w json")},
		{"cmd-range-fields", growingJob, runningAsEtcdctl(getAll + " -w fields")},
		{"cmd-range-keys", growingJob, runningAsEtcdctl(getAll + " --keys-only")},
		{"cmd-export", growingJob, running("etcdctl "+getAll+" -w json", "export "+filledPrefix)},
		{"cmd-ls", growingJob, running("etcdctl "+getAll+" --keys-only", "ls "+filledPrefix)},
		{"cmd-du", growingJob, running("etcdctl "+getAll, "du "+filledPrefix)},
		{"cmd-status", fixedJob, running("etcdctl endpoint status", "status")},
		{"cmd-save", growingJob, running("etcdctl "+saveCopy, saveCopy)},
		{"cmd-snapshot-status", growingJob, withSavedSnapshot(running("etcdutl snapshot status "+savedFile, "snapshot status "+savedFile))},
	}
}

// upkeepRows restart the member or change its store, so they come last.
func upkeepRows() []widthRow {
	return []widthRow{
		{"start-after-kill", growingJob, startingAfter(syscall.SIGKILL)},
		{"stop", growingJob, stopInOrder},
		{"start", growingJob, startingAfter(syscall.SIGTERM)},
		{"compact", growingJob, compactAll},
		{"defragment", growingJob, defragment},
		{"cmd-restore", growingJob, withSavedSnapshot(restoreByOwnCommand)},
		{"start-restored", growingJob, withSavedSnapshot(restoreByEtcdutl)},
		{"delete-prefix", growingJob, deleting()},
		{"cmd-import", growingJob, importKeys},
	}
}

func objectRows() []widthRow {
	return []widthRow{
		{"objects-pages", growingJob, paging(500)},
		{"objects-range-again", growingJob, func(s *subject, n int) {
			s.get(filledPrefix, clientv3.WithPrefix())
			ranging()(s, n)
		}},
		{"objects-get", fixedJob, getScattered},
		{"objects-sort-value", growingJob, ranging(clientv3.WithSort(clientv3.SortByValue, clientv3.SortAscend), clientv3.WithLimit(10))},
		{"objects-replay", growingJob, replaying()},
		{"objects-replay-prev", growingJob, replaying(clientv3.WithPrevKV())},
		{"objects-json-range", growingJob, rangeAsJSON},
		{"objects-hash-kv", growingJob, reading(hashKeys)},
		{"objects-snapshot", growingJob, reading(discardSnapshot)},
		{"objects-cmd-range", growingJob, running("etcdctl "+getAll, getAll)},
		{"objects-cmd-export", growingJob, running("etcdctl "+getAll+" -w json", "export "+filledPrefix)},
		{"objects-cmd-save", growingJob, running("etcdctl "+saveCopy, saveCopy)},
		{"objects-start", growingJob, startingAfter(syscall.SIGTERM)},
		{"objects-compact", growingJob, compactAll},
		{"objects-defragment", growingJob, defragment},
		{"objects-cmd-restore", growingJob, withSavedSnapshot(restoreByOwnCommand)},
		{"objects-delete-prev", growingJob, deleting(clientv3.WithPrevKV())},
	}
}

const hotKey = "hot"

// fillHotKey writes one key in the revisions 2 to n+1.
func fillHotKey(s *subject, n int) {
	s.together(n, 64, func(i int) { s.put(hotKey, textValue(i, keyValueBytes)) })
}

func hotKeyRows() []widthRow {
	return []widthRow{
		{"hot-get", fixedJob, func(s *subject, _ int) { s.timeReads(func() int { return s.get(hotKey) }) }},
		{"hot-old-get", fixedJob, func(s *subject, n int) {
			next := scattered(n)
			s.timeReads(func() int { return s.get(hotKey, clientv3.WithRev(int64(2+next()))) })
		}},
		{"hot-replay", growingJob, func(s *subject, n int) { s.timeReplay(hotKey, n) }},
		{"hot-replay-prev", growingJob, func(s *subject, n int) { s.timeReplay(hotKey, n, clientv3.WithPrevKV()) }},
		{"hot-put", fixedJob, writing(func(s *subject) { s.put(hotKey, "1") })},
		{"hot-replay-filtered", growingJob, func(s *subject, _ int) {
			must(s.Delete(s.ctx, hotKey))
			s.timeReplay(hotKey, 1, clientv3.WithFilterPut())
		}},
		{"hot-compact", growingJob, compactAll},
	}
}
