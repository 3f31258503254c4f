package main

import (
	"bufio"
	"context"
	"errors"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func getScattered(s *subject, n int) {
	next := scattered(n)
	s.timeReads(func() int { return s.get(filledKey(next())) })
}

// ranging reads all keys with some options.
func ranging(options ...clientv3.OpOption) script {
	options = append(options, clientv3.WithPrefix())
	return func(s *subject, _ int) { s.timeReads(func() int { return s.get(filledPrefix, options...) }) }
}

// rangingAtFirstValues is ranging with one more option, which gets the revision before any key was overwritten.
func rangingAtFirstValues(option func(revision int64) clientv3.OpOption, options ...clientv3.OpOption) script {
	return func(s *subject, n int) { ranging(append(options, option(s.firstValuesAt))...)(s, n) }
}

// paging lists all keys at one revision, as Kubernetes does, after a later write.
func paging(limit int64) script {
	return func(s *subject, _ int) {
		revision := must(s.Put(s.ctx, "other", "")).Header.Revision - 1
		s.timeOnce(func() (pairs int) {
			for from := filledPrefix; ; {
				page := must(s.Get(s.ctx, from, clientv3.WithRange(filledEnd), clientv3.WithLimit(limit), clientv3.WithRev(revision)))
				pairs += len(page.Kvs)
				if !page.More || len(page.Kvs) == 0 {
					return pairs
				}
				from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
			}
		})
	}
}

func streamRange(s *subject, _ int) {
	request := &pb.RangeRequest{Key: []byte(filledPrefix), RangeEnd: []byte(filledEnd)}
	s.timeReads(func() (pairs int) {
		stream := must(pb.NewKVClient(s.ActiveConnection()).RangeStream(s.ctx, request, anyAnswerSize))
		for part, err := stream.Recv(); err != io.EOF; part, err = stream.Recv() {
			pairs += len(must(part, err).GetRangeResponse().GetKvs())
		}
		return pairs
	})
}

// comparingAll applies a comparison to all keys, in a transaction without operations.
func comparingAll(comparison clientv3.Cmp) script {
	compares := []clientv3.Cmp{comparison.WithPrefix()}
	return func(s *subject, _ int) { s.timeReads(func() int { return s.txn(compares) }) }
}

// timeReplay measures a watch from the first revision on, until it has delivered a number of events.
func (s *subject) timeReplay(key string, wanted int, options ...clientv3.OpOption) {
	options = append(options, clientv3.WithRev(1))
	s.timeReads(func() (events int) {
		watching, cancel := context.WithCancel(s.ctx)
		defer cancel()
		for response := range s.Watch(watching, key, options...) {
			check(response.Err())
			if events += len(response.Events); events >= wanted {
				return events
			}
		}
		check(errors.Join(errors.New("the watch has ended before its last event"), s.ctx.Err()))
		return events
	})
}

// replaying watches the whole history of all keys.
func replaying(options ...clientv3.OpOption) script {
	return func(s *subject, n int) {
		s.timeReplay(filledPrefix, changesInHistory(n), append(options, clientv3.WithPrefix())...)
	}
}

func rangeAsJSON(s *subject, _ int) {
	request := jsonObject{"key": []byte(filledPrefix), "range_end": []byte(filledEnd)}
	s.timeReads(func() int { return pairsIn(s.fetch("/v3/kv/range", request)) })
}

func replayAsJSON(s *subject, n int) {
	request := jsonObject{"key": []byte(filledPrefix), "range_end": []byte(filledEnd), "start_revision": 1}
	s.timeReads(func() int {
		body := s.open("/v3/watch", jsonObject{"create_request": request})
		defer body.Close()
		return receivePairs(bufio.NewReader(body), changesInHistory(n))
	})
}
