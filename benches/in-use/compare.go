package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

const (
	// Setstone's default of --log-before-snapshot, and the value with --quick.
	snapshotDueBytes      = 64 << 20
	quickSnapshotDueBytes = 2 << 20
)

// benchmark holds the flags and the results of a comparison.
type benchmark struct {
	setup
	plan
	rustLoad, cgroup, backupTo             string
	floor, limited                         bool
	duration                               time.Duration
	modestRate, largeKeys, largeValueBytes int
	podMegabytes, nodes, heldCandidate     int
	// The running round, from 0.
	round   int
	results results
}

func compare(ctx context.Context, arguments []string) error {
	b := benchmark{results: results{}}
	flags := flag.NewFlagSet("run", flag.ExitOnError)
	b.addFlags(flags)
	flags.StringVar(&b.rustLoad, "rust-load", "", "`binary` of the example load in tests/clients")
	flags.StringVar(&b.cgroup, "cgroup", "", "`folder` of a cgroup whose children can have a memory limit (default: the caller's)")
	flags.BoolVar(&b.floor, "floor", false, "give Setstone one member, to measure what a call costs without replication")
	flags.BoolVar(&b.limited, "limited", false, "give the keys of Setstone a limit, which they never reach")
	flags.IntVar(&b.modestRate, "modest-rate", 400, "`calls` per second of the client that measures latency")
	flags.IntVar(&b.largeKeys, "large-keys", 1_000_000, "`number` of keys in the large store")
	flags.IntVar(&b.largeValueBytes, "large-value", smallValueBytes, "`bytes` of each value in the large store")
	flags.IntVar(&b.podMegabytes, "pod-megabytes", 1000, "`size` of all pods in the rows of Kubernetes")
	flags.IntVar(&b.nodes, "nodes", 2000, "`number` of nodes in the rows kubernetes/store and kubernetes/upkeep")
	flags.IntVar(&b.heldCandidate, "held-candidate", 0, "`number` of nodes with which kubernetes/nodes-held begins its long trials (default: search)")
	flags.StringVar(&b.backupTo, "backup-to", "", "`folder` for the uploads of the row backup (default: beside the data)")
	jsonFile := flags.String("json-file", "", "`file` that gets the figures of each round")
	seconds := flags.Float64("seconds", 0, "least `time` for which a row measures (default 5)")
	if err := b.parse(flags, arguments); err != nil {
		return err
	}
	if b.rounds < 0 || *seconds < 0 || b.heldCandidate < 0 || min(b.modestRate, b.podMegabytes, b.nodes) < 1 {
		return errors.New("--rounds, --seconds, --modest-rate, --pod-megabytes, --nodes and --held-candidate must be positive")
	}
	if b.scaled(b.largeKeys) < 100 || b.largeValueBytes < 1 {
		return errors.New("--large-value must be positive, and --large-keys at least 100 (2500 with --quick)")
	}
	if b.quick {
		*seconds = cmp.Or(*seconds, 0.5)
	}
	b.duration = time.Duration(cmp.Or(*seconds, 5) * float64(time.Second))
	rows, err := choose(b.rows(), b.only)
	if err != nil {
		return err
	}
	if b.only == "" && b.quick {
		rows = b.rows()
	}
	if b.list {
		for _, r := range rows {
			fmt.Printf("%-32s%s\n", r.id, r.name)
		}
		return nil
	}
	if _, err := b.setstoneConfig(); err != nil {
		return err
	}
	b.runRounds(ctx, rows, b.roundCount())
	fmt.Print(b.results.tables(rows))
	if b.floor {
		fmt.Println("\nThese are floors: Setstone has one member, and etcd three.")
	}
	if *jsonFile != "" {
		var text []byte
		if text, err = b.results.json(); err == nil {
			err = os.WriteFile(*jsonFile, text, 0o644)
		}
	}
	return errors.Join(err, context.Cause(ctx), b.results.failures(rows))
}

func (b *benchmark) runRounds(ctx context.Context, rows []row, rounds int) {
	for b.round = range rounds {
		for index, group := range sharingGroups(rows) {
			systems := []system{etcdSystem, setstoneSystem}
			if b.etcd == "" || slices.Contains([]rowKind{busyJoinRow, backupRow, busyUpkeepRow, automaticBackupRow}, group[0].kind) {
				systems = []system{setstoneSystem}
			}
			if (b.round+index)%2 == 1 {
				slices.Reverse(systems)
			}
			for _, system := range systems {
				if ctx.Err() != nil {
					return
				}
				b.runGroup(ctx, system, group)
			}
		}
	}
}

// sharingGroups splits rows into groups that run on one cluster.
func sharingGroups(rows []row) (groups [][]row) {
	for index, r := range rows {
		if index > 0 && rows[index-1].stage == r.stage && (rows[index-1].kind == readRow || r.kind == joinRow) {
			groups[len(groups)-1] = append(groups[len(groups)-1], r)
		} else {
			groups = append(groups, []row{r})
		}
	}
	return groups
}

// runGroup measures rows on a new cluster, and records a result for each.
func (b *benchmark) runGroup(ctx context.Context, system system, rows []row) {
	begun, measured := time.Now(), 0
	record := func(result figures, err error) {
		r := rows[measured]
		b.results.add(r, system, result, err)
		outcome := result.String()
		if err != nil {
			outcome = err.Error()
		}
		logf("%-30s %-8s %3.0f s  %s", r.id, system, time.Since(begun).Seconds(), outcome)
		begun, measured = time.Now(), measured+1
	}
	err := b.withStore(ctx, system, rows[0].stage, func(s *store) error {
		for _, r := range rows {
			result, err := b.measure(ctx, s, r)
			if ctx.Err() != nil {
				return nil
			}
			ended := s.checkRunning()
			if record(result, errors.Join(err, ended)); ended != nil {
				return ended
			}
		}
		return nil
	})
	for err != nil && measured < len(rows) && ctx.Err() == nil {
		record(figures{}, err)
	}
}

func (b *benchmark) snapshotDueBytes() int {
	if b.quick {
		return quickSnapshotDueBytes
	}
	return snapshotDueBytes
}

// clusterConfig returns the settings for a stage. README.md lists where they differ from the defaults.
func (b *benchmark) clusterConfig(system system, on stage) (config clusterConfig, err error) {
	if b.floor && (on.forJoining || on.roundTrip > 0 || on.needsPeers) {
		return config, fmt.Errorf("%w: the row needs several members", errNotMeasured)
	}
	var flags []string
	switch system {
	case etcdSystem:
		// etcd keeps 5,000 entries in memory. These would hold the whole store, because it is filled in large batches.
		if on.forJoining || on.limitBytes > 0 {
			flags = append(flags, "--snapshot-count", "10", "--snapshot-catchup-entries", "10")
		}
		// Otherwise etcd refuses to change its members for five seconds after a connection between them was made.
		if on.forJoining || on.large {
			flags = append(flags, "--strict-reconfig-check=false")
		}
		config = clusterConfig{system: system, binary: filepath.Join(b.etcd, "etcd"), flags: flags, parent: b.data}
	case setstoneSystem:
		if b.quick {
			flags = append(flags, "--log-before-snapshot", strconv.Itoa(quickSnapshotDueBytes))
		}
		if on.forJoining {
			flags = append(flags, "--log-entries-kept", "10")
		}
		if on.backupTo != "" {
			flags = append(flags, "--backup-to", on.backupTo, "--backup-changes")
		}
		config, err = b.setstoneConfig(flags...)
		config.alone = b.floor
	}
	config.secure, config.mutualTLS = on.secure || on.mutualTLS, on.mutualTLS
	config.relayed = on.forJoining || on.roundTrip > 0
	config.distance, config.large = on.roundTrip, on.large
	config.oneFar, config.prefersNear = on.oneFar, on.prefersNear && system == setstoneSystem
	config.alone = config.alone || on.large && !on.needsPeers
	return config, err
}

// withStore starts and fills a cluster, passes it to use, and removes it.
func (b *benchmark) withStore(ctx context.Context, system system, on stage, use func(*store) error) error {
	config, err := b.clusterConfig(system, on)
	if err != nil {
		return err
	}
	var groups memoryGroups
	if on.limitBytes > 0 {
		if groups, err = newMemoryGroups(b.cgroup, on.limitBytes); err != nil {
			return err
		}
		defer groups.remove()
	}
	c, err := startCluster(ctx, config)
	if err != nil {
		return err
	}
	defer c.close()
	s, err := fill(ctx, c, on)
	if err == nil && b.limited && system == setstoneSystem {
		err = c.runCommand(ctx, "limit", "set", "/", "--bytes", "1000GiB")
	}
	switch {
	case err != nil:
	case on.secure:
		err = c.enableUsers(ctx)
	case on.forJoining:
		err = c.renewSnapshots(ctx)
	case on.limitBytes > 0:
		err = c.restartIn(ctx, groups)
	}
	if err != nil {
		return errors.Join(err, c.checkRunning())
	}
	return use(s)
}
