package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// Lifts gRPC's limit on answers for the calls that go past etcd's client.
var anyAnswerSize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

// reading measures a read whose answers differ between the stores, or have nothing to count.
func reading(call func(s *subject)) script {
	return func(s *subject, _ int) { s.timeReads(func() int { call(s); return 0 }) }
}

// writing measures a write whose answers have nothing to count.
func writing(call func(s *subject)) script {
	return func(s *subject, _ int) { s.timeWrites(func() int { call(s); return 0 }) }
}

// put returns the number of keys written.
func (s *subject) put(key, value string, options ...clientv3.OpOption) int {
	must(s.Put(s.ctx, key, value, options...))
	return 1
}

// get returns the number of pairs in the answer.
func (s *subject) get(key string, options ...clientv3.OpOption) int {
	return len(must(s.Get(s.ctx, key, options...)).Kvs)
}

// txn returns the number of responses, which is 0 if a comparison fails.
func (s *subject) txn(compares []clientv3.Cmp, operations ...clientv3.Op) int {
	return len(must(s.Txn(s.ctx).If(compares...).Then(operations...).Commit()).Responses)
}

// jsonObject is a message of the JSON gateway. Bytes become Base64.
type jsonObject = map[string]any

// open posts a message, or gets the path if there is none. The body ends with the script at the latest.
func (s *subject) open(path string, message jsonObject) io.ReadCloser {
	method, body := http.MethodGet, io.Reader(nil)
	if message != nil {
		method, body = http.MethodPost, bytes.NewReader(must(json.Marshal(message)))
	}
	request := must(http.NewRequestWithContext(s.ctx, method, s.cluster.url(s.member.client)+path, body))
	if s.webToken != "" {
		request.Header.Set("Authorization", s.webToken)
	}
	response := must(s.web.Do(request))
	if response.StatusCode != http.StatusOK {
		defer response.Body.Close()
		check(fmt.Errorf("%s: %s: %s", path, response.Status, must(io.ReadAll(response.Body))))
	}
	return response.Body
}

// fetch is open with the whole answer.
func (s *subject) fetch(path string, message jsonObject) []byte {
	body := s.open(path, message)
	defer body.Close()
	return must(io.ReadAll(body))
}

// post is fetch with a decoded answer.
func (s *subject) post(path string, message jsonObject) (answer jsonObject) {
	check(json.Unmarshal(s.fetch(path, message), &answer))
	return answer
}

// getJSON reads one key through the gateway, and returns the number of pairs in the answer.
func (s *subject) getJSON(key string) int {
	return pairsIn(s.fetch("/v3/kv/range", jsonObject{"key": []byte(key)}))
}

// pairsIn counts without decoding, which would take longer than the member's work.
func pairsIn(answer []byte) int { return bytes.Count(answer, []byte(`"mod_revision"`)) }

// receivePairs reads a stream of the gateway until it has n pairs, and returns their number.
func receivePairs(lines *bufio.Reader, n int) (pairs int) {
	for pairs < n {
		pairs += pairsIn(must(lines.ReadBytes('\n')))
	}
	return pairs
}

func scraping(path string) script { return reading(func(s *subject) { s.fetch(path, nil) }) }
