package main

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Parts of command lines. DIR stands for the cluster's folder.
const (
	getAll    = "get --prefix " + filledPrefix
	saveCopy  = "snapshot save DIR/copy.db"
	savedFile = "DIR/saved.db"
)

func (s *subject) inFolder(word string) string {
	return strings.Replace(word, "DIR", s.cluster.folder, 1)
}

// words splits a command line, and fills in the cluster's folder.
func (s *subject) words(line string) []string {
	words := strings.Fields(line)
	return listOf(len(words), func(i int) string { return s.inFolder(words[i]) })
}

// etcdTool returns the words of a command line that begins with etcdctl or etcdutl.
func (s *subject) etcdTool(line string) []string {
	words := s.words(line)
	words[0] = filepath.Join(s.settings.etcd, words[0])
	return words
}

// ownTool returns the words of a command of etcd's tools for etcd, and of the member's own binary for Setstone.
func (s *subject) ownTool(ofEtcd, ofSetstone string) []string {
	if s.contender == etcdContender {
		return s.etcdTool(ofEtcd)
	}
	return append([]string{s.cluster.binary}, s.words(ofSetstone)...)
}

// setstoneTool returns the words of a command of the measured Setstone, whichever contender it runs against.
func (s *subject) setstoneTool(line string) []string {
	return append([]string{s.settings.setstone}, s.words(line)...)
}

// running measures a command of each store's own tool.
func running(ofEtcd, ofSetstone string) script {
	return reading(func(s *subject) { s.runTool("", s.ownTool(ofEtcd, ofSetstone)...) })
}

// runningAsEtcdctl compares etcdctl with `setstone etcdctl`.
func runningAsEtcdctl(line string) script { return running("etcdctl "+line, "etcdctl "+line) }

// importKeys runs the same `setstone import` against every contender, because etcdctl has no import.
func importKeys(s *subject, n int) {
	var lines strings.Builder
	for i := range n {
		check(json.NewEncoder(&lines).Encode(jsonObject{"key": folderKey("/imported/", i), "value": textValue(i, keyValueBytes)}))
	}
	s.timeOnce(func() int { s.runTool(lines.String(), s.setstoneTool("import -")...); return 0 })
}

func hashKeys(s *subject) { must(s.HashKV(s.ctx, s.member.client, 0)) }

func (s *subject) downloadSnapshot(to io.Writer) {
	snapshot := must(s.SnapshotWithVersion(s.ctx)).Snapshot
	defer snapshot.Close()
	must(io.Copy(to, snapshot))
}

func discardSnapshot(s *subject) { s.downloadSnapshot(io.Discard) }

// withSavedSnapshot writes savedFile before a script.
func withSavedSnapshot(run script) script {
	return func(s *subject, n int) {
		file := must(os.Create(s.inFolder(savedFile)))
		defer file.Close()
		s.downloadSnapshot(file)
		run(s, n)
	}
}

// restoreByEtcdutl restores a data directory from savedFile, and starts the member on it.
func restoreByEtcdutl(s *subject, _ int) {
	data := s.cluster.dataFolder(s.member)
	words := slices.Concat(s.etcdTool("etcdutl snapshot restore "+savedFile), s.cluster.etcdIdentity(s.member), []string{"--data-dir", data})
	s.stop(syscall.SIGKILL)
	check(os.RemoveAll(data))
	s.timeOnce(func() int {
		s.runTool("", words...)
		s.start()
		return s.get(filledPrefix, clientv3.WithPrefix(), clientv3.WithLimit(1))
	})
}

// restoreByOwnCommand returns to savedFile in each store's usual way.
func restoreByOwnCommand(s *subject, n int) {
	if s.contender == etcdContender {
		restoreByEtcdutl(s, n)
		return
	}
	s.timeOnce(func() int {
		s.runTool("", s.cluster.binary, "snapshot", "restore", s.inFolder(savedFile), "--yes")
		return s.get(filledPrefix, clientv3.WithPrefix(), clientv3.WithLimit(1))
	})
}

func startingAfter(signal syscall.Signal) script {
	return func(s *subject, _ int) {
		s.stop(signal)
		s.timeOnce(func() int { s.start(); return 0 })
	}
}

func stopInOrder(s *subject, _ int) {
	s.timeOnce(func() int { s.stop(syscall.SIGTERM); return 0 })
	s.start()
}

func compactAll(s *subject, _ int) {
	revision := must(s.Get(s.ctx, "none")).Header.Revision
	s.timeOnce(func() int { must(s.Compact(s.ctx, revision, clientv3.WithCompactPhysical())); return 0 })
}

func defragment(s *subject, _ int) {
	s.timeOnce(func() int { must(s.Defragment(s.ctx, s.member.client)); return 0 })
}

// deleting deletes all keys in one call.
func deleting(options ...clientv3.OpOption) script {
	options = append(options, clientv3.WithPrefix())
	return func(s *subject, _ int) {
		s.timeOnce(func() int { return int(must(s.Delete(s.ctx, filledPrefix, options...)).Deleted) })
	}
}
