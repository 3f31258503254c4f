package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	soakKeys       = 2000
	backupsKept    = 2
	sampleInterval = time.Second
	// Backups reach their number after three minutes, and that must be within the first third.
	leastJudgedMinutes = 15
	// A soak with this many failures ends early.
	mostFailures = 20
)

// soak runs a Setstone cluster under a steady load, and fails unless its use of resources levels off.
func soak(ctx context.Context, arguments []string) error {
	var options setup
	flags := flag.NewFlagSet("run soak", flag.ExitOnError)
	minutes := flags.Int("minutes", 60, "`length` of the soak")
	if err := options.parse(flags, arguments); err != nil {
		return err
	}
	if *minutes < 1 {
		return errors.New("--minutes must be positive")
	}
	backups, err := os.MkdirTemp(options.data, "setstone-in-use-backups-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(backups)
	// With a small log, a snapshot is due every two minutes. So each third has several peaks of the sawtooth.
	config, err := options.setstoneConfig("--log-before-snapshot", "8MiB", "--log-segment", "8MiB",
		"--backup-to", backups, "--backup-every", "1m", "--backup-keep", strconv.Itoa(backupsKept), "--backup-changes")
	if err != nil {
		return err
	}
	c, err := startCluster(ctx, config)
	if err != nil {
		return err
	}
	defer c.close()
	s, err := fill(ctx, c, stage{keys: soakKeys, valueBytes: objectBytes})
	if err != nil {
		return err
	}
	work, err := startSoakLoad(ctx, s)
	if err != nil {
		return err
	}
	series, err := observe(ctx, c, work, backups, *minutes)
	if err = errors.Join(err, work.finish(ctx)); err != nil {
		return err
	}
	return errors.Join(checkUpkeep(ctx, c, backups), judgeAll(series))
}

// observe prints a line for each minute, and returns the values of each gauge.
func observe(ctx context.Context, c *cluster, work *soakLoad, backups string, minutes int) (series [gaugeCount][]float64, err error) {
	head := []string{"Minute"}
	for _, g := range gauges {
		head = append(head, g.name)
	}
	head = append(head, "Members' CPU, cores", "Term")
	fmt.Printf("| %s |\n%s|\n", strings.Join(head, " | "), strings.Repeat("|---", len(head)))
	begun := time.Now()
	for minute := 1; minute <= minutes; minute++ {
		cpuBefore, beforeErr := c.cpuTime()
		window, err := peaksUntil(ctx, c, backups, begun.Add(time.Duration(minute)*time.Minute))
		if err != nil {
			return series, err
		}
		times, _ := work.latencies.take()
		window[latencyGauge] = summarize(times).P99
		cpuAfter, afterErr := c.cpuTime()
		term, termErr := c.findLeader(ctx)
		work.report(errors.Join(beforeErr, afterErr, termErr))
		fmt.Printf("| %d |", minute)
		for index, value := range window {
			series[index] = append(series[index], value)
			fmt.Printf(" %.1f |", value)
		}
		fmt.Printf(" %.2f | %d |\n", (cpuAfter - cpuBefore).Minutes(), term)
		if work.failures.Load() >= mostFailures {
			return series, errors.New("the soak ends early")
		}
	}
	return series, nil
}

// peaksUntil samples until an instant. It returns the highest values of any member.
func peaksUntil(ctx context.Context, c *cluster, backups string, end time.Time) (peaks [gaugeCount]float64, err error) {
	const mebibyte = 1 << 20
	for time.Now().Before(end) {
		if err := errors.Join(sleep(ctx, min(sampleInterval, time.Until(end))), c.checkRunning()); err != nil {
			return peaks, err
		}
		for _, m := range c.members {
			memory, memoryErr := residentBytes(m.process.Pid)
			descriptors, descriptorErr := descriptorCount(m.process.Pid)
			disk, diskErr := diskBytes(c.dataFolder(m))
			if err := errors.Join(memoryErr, descriptorErr, diskErr); err != nil {
				return peaks, err
			}
			peaks[memoryGauge] = max(peaks[memoryGauge], memory/mebibyte)
			peaks[descriptorGauge] = max(peaks[descriptorGauge], descriptors)
			peaks[diskGauge] = max(peaks[diskGauge], disk/mebibyte)
		}
		folder, err := diskBytes(backups)
		if err != nil {
			return peaks, err
		}
		peaks[backupGauge] = max(peaks[backupGauge], folder/mebibyte)
	}
	return peaks, nil
}

// checkUpkeep makes sure that the gauges are not level because backups or snapshots have stopped.
func checkUpkeep(ctx context.Context, c *cluster, backups string) error {
	made, madeErr := c.metric(ctx, snapshotsMade)
	newest, newestErr := c.metric(ctx, "setstone_backup_time_seconds")
	failures, failuresErr := c.metric(ctx, "setstone_backup_failures_total")
	gaps, gapsErr := c.metric(ctx, "setstone_backup_gaps_total")
	files, filesErr := filepath.Glob(filepath.Join(backups, "*.snapshot"))
	if err := errors.Join(madeErr, newestErr, failuresErr, gapsErr, filesErr); err != nil {
		return err
	}
	fmt.Printf("Snapshots of each member: %v. Backups in the folder: %d.\n", made, len(files))
	switch {
	case slices.Min(made) == 0:
		return errors.New("a member has made no snapshot")
	case slices.Max(failures) > 0 || slices.Max(gaps) > 0:
		return fmt.Errorf("the members report %v failed backups, and %v gaps in the uploaded changes", failures, gaps)
	case time.Since(time.Unix(int64(slices.Max(newest)), 0)) > 3*time.Minute:
		return errors.New("no backup was made in the last three minutes")
	// An old backup is removed only after the new one was verified.
	case len(files) == 0 || len(files) > backupsKept+1:
		return fmt.Errorf("the folder has %d backups, although %d are to be kept", len(files), backupsKept)
	}
	return nil
}

func judgeAll(series [gaugeCount][]float64) error {
	if len(series[0]) < leastJudgedMinutes {
		fmt.Printf("NOT JUDGED whether the figures level off: that needs %d minutes.\n", leastJudgedMinutes)
		return nil
	}
	var failures []error
	for index, g := range gauges {
		verdict, isLevel := g.judge(series[index])
		fmt.Println(verdict)
		if !isLevel {
			failures = append(failures, errors.New("does not level off: "+verdict))
		}
	}
	return errors.Join(failures...)
}
