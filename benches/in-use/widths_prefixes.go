package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"
)

// Parts of command lines.
const (
	sourceDirectory = "DIR/source"
	pruning         = " --overwrite --prune --yes"
)

// prefixFixture returns the commands that make a prefix equal to a source. Every source has the keys of fillOnce, and
// each row leaves those as they were. The rows that write other prefixes come last, so the backup has only these keys.
func prefixFixture() fixture {
	return fixture{unit: "keys", small: 100, large: 100_000, fill: fillOnce, rows: []widthRow{
		{"cmd-prefix-restore-backup", growingJob, withSavedSnapshot(func(s *subject, n int) {
			s.spoilKeys(filledPrefix, n)
			s.timeMakingEqual(filledPrefix, n, "snapshot restore "+savedFile+" --prefix "+filledPrefix+pruning)
		})},
		{"cmd-prefix-restore-history", growingJob, func(s *subject, n int) {
			at := s.markPresent()
			s.spoilKeys(filledPrefix, n)
			s.timeMakingEqual(filledPrefix, n, "snapshot restore --at "+at+" --prefix "+filledPrefix+pruning)
		}},
		{"cmd-prefix-import-prune", growingJob, withSourceDirectory(func(s *subject, n int) {
			s.spoilKeys(filledPrefix, n)
			s.timeMakingEqual(filledPrefix, n, importDirectory(filledPrefix)+pruning)
		})},
		{"cmd-prefix-import-check", growingJob, withSourceDirectory(reading(func(s *subject) {
			s.runTool("", s.setstoneTool(importDirectory(filledPrefix)+" --overwrite --prune --dry-run --check")...)
		}))},
		{"cmd-prefix-import", growingJob, withSourceDirectory(func(s *subject, n int) {
			s.timeMakingEqual("/imported/", n, importDirectory("/imported/"))
		})},
		{"cmd-prefix-cp", growingJob, func(s *subject, n int) {
			s.timeMakingEqual("/copied/", n, "cp "+filledPrefix+" /copied/")
		}},
		{"cmd-prefix-cp-prune", growingJob, func(s *subject, n int) {
			s.putKeys("/spoiled/", n, keyValueBytes)
			s.spoilKeys("/spoiled/", n)
			s.timeMakingEqual("/spoiled/", n, "cp "+filledPrefix+" /spoiled/"+pruning)
		}},
	}}
}

func importDirectory(to string) string { return "import " + sourceDirectory + " --to " + to }

// withSourceDirectory writes the keys of fillOnce as files before a script, unless an earlier row has done so.
func withSourceDirectory(run script) script {
	return func(s *subject, n int) {
		directory := s.inFolder(sourceDirectory)
		if _, err := os.Stat(directory); err != nil {
			s.writeKeysAsFiles(directory, n)
		}
		run(s, n)
	}
}

func (s *subject) writeKeysAsFiles(directory string, n int) {
	for i := range n {
		check(s.ctx.Err())
		file := folderKey(directory+"/", i)
		check(os.MkdirAll(filepath.Dir(file), 0o700))
		check(os.WriteFile(file, []byte(filledValue(i, n, keyValueBytes)), 0o600))
	}
	// Otherwise the member's syncs would wait for these files.
	opened := must(os.Open(directory))
	defer opened.Close()
	check(unix.Syncfs(int(opened.Fd())))
}

// spoilKeys changes a tenth of the n keys below a prefix, deletes another tenth, and adds as many.
func (s *subject) spoilKeys(prefix string, n int) {
	var writes []clientv3.Op
	for i := 0; i+1 < n; i += 10 {
		key := folderKey(prefix, i)
		writes = append(writes,
			clientv3.OpPut(key, "changed"), clientv3.OpPut(key+"-added", "added"), clientv3.OpDelete(folderKey(prefix, i+1)))
	}
	for batch := range slices.Chunk(writes, fillBatch) {
		s.txn(nil, batch...)
	}
}

// timeMakingEqual measures a command of Setstone, after which a prefix must have exactly the keys of fillOnce.
func (s *subject) timeMakingEqual(prefix string, n int, line string) {
	s.timeOnce(func() int { s.runTool("", s.setstoneTool(line)...); return 0 })
	if count := must(s.Get(s.ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())).Count; count != int64(n) {
		check(fmt.Errorf("%s has %d keys instead of %d", prefix, count, n))
	}
	// One folder at a time. For a limit, etcd would count all remaining keys in each call.
	for first := 0; first < n; first += keysInFolder {
		pairs := must(s.Get(s.ctx, filepath.Dir(folderKey(prefix, first))+"/", clientv3.WithPrefix())).Kvs
		for i := first; i < min(first+keysInFolder, n); i++ {
			key, at := folderKey(prefix, i), i-first
			if at >= len(pairs) || string(pairs[at].Key) != key || string(pairs[at].Value) != filledValue(i, n, keyValueBytes) {
				check(fmt.Errorf("%s differs from the source at %s", prefix, key))
			}
		}
	}
}
