package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The prefix of the keys that fixtures write, and the end of its range.
	filledPrefix, filledEnd = "/k/", "/k0"
	// Sizes of the value of a key and of an object.
	keyValueBytes, objectValueBytes = 100, 4096
	valueSourceBytes                = 16 << 20
	keysInFolder                    = 100
)

// valueSources returns text that compresses to about a quarter, as objects in JSON do, and noise that does not
// compress. Both are the same in every run.
var valueSources = sync.OnceValues(func() (string, string) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	words := strings.Fields("name image port status ready phase node zone owner label limit request volume secret")
	word := func() string { return words[random.IntN(len(words))] }
	var text strings.Builder
	for text.Len() < valueSourceBytes {
		fmt.Fprintf(&text, `{"%s":"%s-%d","%s":true},`, word(), word(), random.IntN(1000), word())
	}
	noise := make([]byte, valueSourceBytes)
	source.Read(noise)
	return text.String(), string(noise)
})

// textValue returns the i-th compressible value of a size.
func textValue(i, bytes int) string {
	text, _ := valueSources()
	return cutValue(text, i, bytes)
}

// noiseValue returns the i-th incompressible value of a size.
func noiseValue(i, bytes int) string {
	_, noise := valueSources()
	return cutValue(noise, i, bytes)
}

func cutValue(source string, i, bytes int) string {
	const primeStride = 104729
	from := i * primeStride % (len(source) - bytes)
	return source[from : from+bytes]
}

// folderKey returns the i-th key below a prefix.
func folderKey(prefix string, i int) string {
	return fmt.Sprintf("%s%05d/key-%02d", prefix, i/keysInFolder, i%keysInFolder)
}

func filledKey(i int) string { return folderKey(filledPrefix, i) }

// filledValue returns the value that putKeys gives to the i-th of n keys.
func filledValue(i, n, bytes int) string { return textValue(i+n, bytes) }

// ascending returns a function that returns 0, 1, 2 and so on.
func ascending() func() int {
	i := -1
	return func() int { i++; return i }
}

// scattered returns a function that jumps through the numbers below n.
func scattered(n int) func() int {
	const primeStride = 7919
	next := ascending()
	return func() int { return next() * primeStride % n }
}

func listOf[Item any](n int, item func(i int) Item) []Item {
	items := make([]Item, n)
	for i := range items {
		items[i] = item(i)
	}
	return items
}

// putKeys writes n keys below a prefix, and returns the last revision. The order is random, but the same for
// every contender.
func (s *subject) putKeys(prefix string, n, valueBytes int, options ...clientv3.OpOption) (revision int64) {
	order := rand.New(rand.NewPCG(1, uint64(n))).Perm(n)
	for batch := range slices.Chunk(order, min(fillBatch, fillBytes/valueBytes)) {
		writes := listOf(len(batch), func(i int) clientv3.Op {
			return clientv3.OpPut(folderKey(prefix, batch[i]), filledValue(batch[i], n, valueBytes), options...)
		})
		revision = must(s.Txn(s.ctx).Then(writes...).Commit()).Header.Revision
	}
	return revision
}

// fillOnce writes n keys.
func fillOnce(s *subject, n int) { s.putKeys(filledPrefix, n, keyValueBytes) }

// fillWithHistory writes n keys, and then half of them again.
func fillWithHistory(valueBytes int) script {
	return func(s *subject, n int) {
		s.firstValuesAt = s.putKeys(filledPrefix, n, valueBytes)
		s.putKeys(filledPrefix, n/2, valueBytes)
	}
}

// changesInHistory returns the number of puts that fillWithHistory makes.
func changesInHistory(n int) int { return n + n/2 }
