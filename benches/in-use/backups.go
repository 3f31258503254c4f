package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

func (c *cluster) backupFolder() string { return filepath.Join(c.folder, "backups") }

// withBackups measures a cluster that uploads to a directory, and that returns from it after a total loss.
func withBackups(encrypted bool, measure measurement) measurement {
	return func(ctx context.Context, s *store) (figures, error) {
		place := s.backupFolder()
		if encrypted {
			keys := filepath.Join(s.folder, "backup.key")
			if err := exec.CommandContext(ctx, "age-keygen", "-o", keys).Run(); err != nil {
				return figures{}, fmt.Errorf("age-keygen: %w", err)
			}
			place, s.flags = "age+file://"+place, slices.Concat(s.flags, []string{"--backup-key-file", keys})
		}
		s.flags = slices.Concat(s.flags, []string{"--backup-to", place, "--backup-changes", "--seed", place, "--seed-may-be-empty"})
		if err := errors.Join(os.Mkdir(s.backupFolder(), 0o700), s.loseAll(), s.startAll(ctx)); err != nil {
			return figures{}, err
		}
		if _, err := s.awaitBackupAbove(ctx, 0); err != nil {
			return figures{}, err
		}
		return measure(ctx, s)
	}
}

// measureAutomaticBackup lets the leader make a full backup while the nodes write. Then a new cluster starts from it.
func (b *benchmark) measureAutomaticBackup(ctx context.Context, s *store, plane *controlPlane, result *figures) error {
	// Above the size of an empty store's backup.
	const leastBytes = 256 << 10
	if err := errors.Join(s.settle(ctx), s.provokeBackup(ctx)); err != nil {
		return err
	}
	begun := time.Now()
	writes, err := plane.run(ctx, trial{nodes: b.scaled(b.nodes), duration: largeStepTimeout, beside: func(ctx context.Context) error {
		bytes, err := s.awaitBackupAbove(ctx, leastBytes)
		result[backupSeconds], result[backupMebibytes] = time.Since(begun).Seconds(), bytes/(1<<20)
		return err
	}})
	if err := errors.Join(err, s.loseAll()); err != nil {
		return err
	}
	result[p99], result[longestCall], result[failedCalls] = writes.P99, writes.Longest, float64(writes.Failed)
	result[seedSeconds], err = timed(ctx, largeStepTimeout, s.startAll)
	return err
}

// loseAll kills the members, and removes their data.
func (c *cluster) loseAll() (err error) {
	for _, m := range c.members {
		m.end(syscall.SIGKILL)
	}
	for _, m := range c.members {
		err = errors.Join(err, os.RemoveAll(c.dataFolder(m)))
	}
	return err
}

// provokeBackup removes the full backups, and waits until the leader begins to write another one.
func (c *cluster) provokeBackup(ctx context.Context) error {
	old, err := filepath.Glob(filepath.Join(c.backupFolder(), "*.snapshot"))
	for _, file := range old {
		err = errors.Join(err, os.Remove(file))
	}
	if err != nil {
		return err
	}
	return await(ctx, stepTimeout, pollInterval, func(context.Context) error {
		if begun, err := filepath.Glob(filepath.Join(c.backupFolder(), "*.snapshot*")); len(begun) == 0 {
			return cmp.Or(err, errors.New("no backup has begun"))
		}
		return nil
	})
}

// awaitBackupAbove waits until a member has verified a larger backup, and returns its size in bytes.
func (c *cluster) awaitBackupAbove(ctx context.Context, least float64) (bytes float64, err error) {
	// Reading the metrics more often would cost the members CPU time.
	const interval = 250 * time.Millisecond
	err = await(ctx, largeStepTimeout, interval, func(ctx context.Context) error {
		sizes, err := c.metric(ctx, "setstone_backup_bytes")
		if err != nil || slices.Max(sizes) <= least {
			return cmp.Or(err, errors.New("there is no such backup yet"))
		}
		bytes = slices.Max(sizes)
		return nil
	})
	return bytes, err
}
