package main

import (
	"bufio"
	"bytes"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// writeFixtures returns the rows whose input is a request: transactions, large values and long keys.
func writeFixtures() []fixture {
	// The limits keep a value, and the ten long keys of one transaction, below the 1.5 MiB of a request.
	return []fixture{
		{unit: "operations", small: 10, large: 1000, fill: fillOnce, rows: transactionRows()},
		{unit: "KiB", small: 64, large: 1024, fit: atMost(1024),
			rows: slices.Concat(largeValueRows("text", textValue), largeValueRows("noise", noiseValue))},
		{unit: "bytes", small: 640, large: 64_000, fit: atMost(128_000), fill: fillLongKeys, rows: longKeyAndGatewayRows()},
	}
}

func putOperations(prefix string, n int, options ...clientv3.OpOption) []clientv3.Op {
	return listOf(n, func(i int) clientv3.Op {
		return clientv3.OpPut(folderKey(prefix, i), textValue(i, keyValueBytes), options...)
	})
}

func getOperations(n int) []clientv3.Op {
	return listOf(n, func(i int) clientv3.Op { return clientv3.OpGet(filledKey(i)) })
}

// keysExist returns a comparison for each of n keys.
func keysExist(n int) []clientv3.Cmp {
	return listOf(n, func(i int) clientv3.Cmp { return clientv3.Compare(clientv3.ModRevision(filledKey(i)), ">", 0) })
}

func (s *subject) timeTxn(compares []clientv3.Cmp, operations ...clientv3.Op) {
	s.timeWrites(func() int { return s.txn(compares, operations...) })
}

func compareAndPutAll(s *subject, n int) { s.timeTxn(keysExist(n), putOperations(filledPrefix, n)...) }

func transactionRows() []widthRow {
	return []widthRow{
		{"put", fixedJob, writing(func(s *subject) { s.put("one", textValue(0, keyValueBytes)) })},
		{"txn-compares", growingJob, func(s *subject, n int) { s.timeTxn(keysExist(n), putOperations("/one/", 1)...) }},
		{"txn-gets", growingJob, func(s *subject, n int) { s.timeTxn(nil, getOperations(n)...) }},
		{"txn-gets-put", growingJob, func(s *subject, n int) {
			s.timeTxn(nil, slices.Concat(getOperations(n), putOperations("/one/", 1))...)
		}},
		{"txn-ranges", growingJob, func(s *subject, n int) {
			s.timeTxn(nil, listOf(n, func(i int) clientv3.Op { return clientv3.OpGet(filledKey(i), clientv3.WithRange(filledKey(i+3))) })...)
		}},
		{"txn-puts", growingJob, compareAndPutAll},
		{"txn-puts-prev", growingJob, func(s *subject, n int) { s.timeTxn(nil, putOperations(filledPrefix, n, clientv3.WithPrevKV())...) }},
		{"txn-deletes-puts", growingJob, func(s *subject, n int) {
			deletes := listOf(n, func(i int) clientv3.Op { return clientv3.OpDelete(folderKey("/none/", i), clientv3.WithPrefix()) })
			s.timeTxn(nil, slices.Concat(deletes, putOperations(filledPrefix, n))...)
		}},
		{"txn-nested", growingJob, func(s *subject, n int) {
			compares, writes := keysExist(n), putOperations(filledPrefix, n)
			s.timeTxn(nil, listOf(n, func(i int) clientv3.Op { return clientv3.OpTxn(compares[i:i+1], writes[i:i+1], nil) })...)
		}},
		{"txn-deep", growingJob, func(s *subject, n int) {
			var inner []clientv3.Op
			for level := range slices.Chunk(putOperations(filledPrefix, n), max(10, n/100)) {
				inner = []clientv3.Op{clientv3.OpTxn(keysExist(1), append(level, inner...), nil)}
			}
			s.timeTxn(nil, inner...)
		}},
		{"json-txn", growingJob, func(s *subject, n int) {
			writes := listOf(n, func(i int) jsonObject {
				return jsonObject{"request_put": jsonObject{"key": []byte(filledKey(i)), "value": []byte(textValue(i, keyValueBytes))}}
			})
			s.timeWrites(func() int {
				return bytes.Count(s.fetch("/v3/kv/txn", jsonObject{"success": writes}), []byte("response_put"))
			})
		}},
		{"cmd-txn", growingJob, func(s *subject, n int) {
			writes := listOf(n, func(i int) string { return "put " + filledKey(i) + " value\n" })
			input := "\n" + strings.Join(writes, "") + "\n\n"
			s.timeWrites(func() int { s.runTool(input, s.ownTool("etcdctl txn", "txn")...); return 0 })
		}},
	}
}

// largeValueRows write and read values of n KiB.
func largeValueRows(kind string, value func(i, bytes int) string) []widthRow {
	const keys = 16
	name := func(i int) string { return fmt.Sprint(kind, i%keys) }
	return []widthRow{
		{kind + "-put", growingJob, func(s *subject, n int) {
			next := ascending()
			s.timeWrites(func() int {
				i := next()
				return s.put(name(i), value(i, n<<10))
			})
		}},
		{kind + "-get", growingJob, func(s *subject, n int) {
			for i := range keys {
				s.put(name(i), value(i, n<<10))
			}
			s.settle(etcdCommitPause)
			next := ascending()
			s.timeReads(func() int { return s.get(name(next())) })
		}},
		{kind + "-put-watched", growingJob, func(s *subject, n int) {
			stream := s.createWatchers(1, func(int) *pb.WatchCreateRequest { return &pb.WatchCreateRequest{Key: []byte(kind), PrevKv: true} })
			receiveResponses(stream, 1)
			next := ascending()
			s.timeWrites(func() int {
				s.put(kind, value(next(), n<<10))
				return receiveEvents(stream, 1)
			})
		}},
	}
}

const gatewayKey = "json"

func longPrefix(n int) string { return "/long/" + textValue(0, n) }

// fillLongKeys writes ten keys whose names have n bytes, and one whose value has.
func fillLongKeys(s *subject, n int) {
	s.putKeys(longPrefix(n), 10, keyValueBytes)
	s.put(gatewayKey, textValue(0, n))
}

func longKeyAndGatewayRows() []widthRow {
	return []widthRow{
		{"long-key-get", growingJob, func(s *subject, n int) { s.timeReads(func() int { return s.get(folderKey(longPrefix(n), 1)) }) }},
		{"long-key-range", growingJob, func(s *subject, _ int) { s.timeReads(func() int { return s.get("/long/", clientv3.WithPrefix()) }) }},
		{"long-key-put", growingJob, func(s *subject, n int) {
			next := ascending()
			s.timeWrites(func() int { return s.put(folderKey(longPrefix(n), next()), "1") })
		}},
		{"json-get", growingJob, func(s *subject, _ int) { s.timeReads(func() int { return s.getJSON(gatewayKey) }) }},
		{"json-put", growingJob, func(s *subject, n int) {
			request := jsonObject{"key": []byte(gatewayKey), "value": []byte(textValue(0, n))}
			s.timeWrites(func() int { return pairsIn(s.fetch("/v3/kv/put", request)) })
		}},
		{"json-watch", growingJob, func(s *subject, n int) {
			lines := bufio.NewReader(s.open("/v3/watch", jsonObject{"create_request": jsonObject{"key": []byte(gatewayKey)}}))
			must(lines.ReadBytes('\n'))
			s.timeWrites(func() int {
				s.put(gatewayKey, textValue(0, n))
				return receivePairs(lines, 1)
			})
		}},
	}
}
