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
	"time"
)

const (
	defaultCallsCPU, quickCallsCPU = 100 * time.Millisecond, 2 * time.Millisecond
	// Makes every large input as small as it can be.
	quickScale = 0.0001
)

// contender is a binary that the table of widths measures. It indexes the samples of a line.
type contender int

const (
	etcdContender contender = iota
	setstoneContender
	oldContender
)

func (c contender) String() string { return [...]string{"etcd", "Setstone", "the old Setstone"}[c] }

// widthsRun holds the flags of the command widths, which times one feature after the other on single members.
type widthsRun struct {
	setup
	plan
	old string
	// CPU time of member, commands and this program after which a measurement stops repeating its call.
	callsCPU time.Duration
	scale    float64
	// By contender: its cluster, and the share of a core that its member uses without calls.
	configs   []clusterConfig
	idleLoads []float64
}

func widths(ctx context.Context, arguments []string) error {
	var w widthsRun
	if err := w.readFlags(arguments); err != nil {
		return err
	}
	fixtures, err := chooseFixtures(widthFixtures(), w.only)
	if err != nil {
		return err
	}
	if w.list {
		for _, f := range fixtures {
			for _, r := range f.rows {
				fmt.Printf("%-28s %d and %d %s\n", r.id, f.small, f.largeAt(w.scale), f.unit)
			}
		}
		return nil
	}
	if err := w.configureContenders(); err != nil {
		return err
	}
	if err := w.measureIdleLoads(ctx); err != nil {
		return err
	}
	var table widthTable
	for _, f := range fixtures {
		small, large := f.lines(w.scale)
		for range w.roundCount() {
			w.measureLines(ctx, f, small)
			w.measureLines(ctx, f, large)
		}
		if ctx.Err() != nil {
			break
		}
		table = slices.Concat(table, small, large)
	}
	fmt.Printf("%s\n%s\nAn idle member uses %.2f %% of a core with etcd, and %.2f %% with Setstone. That is subtracted.\n",
		table.markdown(), table.summary(), 100*w.idleLoads[etcdContender], 100*w.idleLoads[setstoneContender])
	return errors.Join(context.Cause(ctx), table.failures())
}

func (w *widthsRun) readFlags(arguments []string) error {
	flags := flag.NewFlagSet("run widths", flag.ExitOnError)
	w.addFlags(flags)
	flags.StringVar(&w.old, "old", "", "`binary` of an earlier Setstone, which is measured too")
	flags.DurationVar(&w.callsCPU, "time", 0, "CPU `time` of member and client for which a call is repeated (default 100ms)")
	flags.Float64Var(&w.scale, "scale", 0, "`factor` for the large inputs (default 1)")
	if err := w.parse(flags, arguments); err != nil {
		return err
	}
	if w.rounds < 0 || w.callsCPU < 0 || w.scale < 0 {
		return errors.New("--rounds, --time and --scale must be positive")
	}
	if w.quick {
		w.callsCPU, w.scale = cmp.Or(w.callsCPU, quickCallsCPU), cmp.Or(w.scale, quickScale)
	}
	w.callsCPU, w.scale = cmp.Or(w.callsCPU, defaultCallsCPU), cmp.Or(w.scale, 1)
	return nil
}

func (w *widthsRun) configureContenders() error {
	if w.etcd == "" {
		return errors.New("widths needs etcd; pass the folder with etcd, etcdctl and etcdutl as --etcd")
	}
	current, err := w.setstoneConfig()
	if err != nil {
		return err
	}
	current.asEtcd = true
	w.configs = []clusterConfig{{system: etcdSystem, binary: filepath.Join(w.etcd, "etcd"), parent: w.data}, current}
	if w.old != "" {
		if _, err := os.Stat(w.old); err != nil {
			return fmt.Errorf("--old: %w", err)
		}
		old := current
		old.binary = w.old
		w.configs = append(w.configs, old)
	}
	return nil
}

// withSubjects starts and fills a member of each contender, passes them to use, and removes them.
func (w *widthsRun) withSubjects(ctx context.Context, f fixture, n int, use func([]*subject) error) error {
	subjects := make([]*subject, len(w.configs))
	defer func() {
		for _, s := range subjects {
			if s != nil {
				s.close()
			}
		}
	}()
	err := parallel(ctx, len(subjects), func(ctx context.Context, index int) (err error) {
		subjects[index], err = startSubject(ctx, w, contender(index), f.clusterConfig(w.configs[index], n))
		if err == nil && f.fill != nil {
			err = subjects[index].perform(ctx, f.fill, n)
		}
		if err != nil {
			return fmt.Errorf("preparing %s: %w", contender(index), err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return use(subjects)
}

func (w *widthsRun) measureIdleLoads(ctx context.Context) error {
	w.idleLoads = make([]float64, len(w.configs))
	return w.withSubjects(ctx, fixture{}, 0, func(subjects []*subject) error {
		return parallel(ctx, len(subjects), func(ctx context.Context, index int) error {
			return subjects[index].perform(ctx, func(s *subject, _ int) { w.idleLoads[index] = s.measureIdleLoad() }, 0)
		})
	})
}

// measureLines adds one round to the lines of a fixture at one size.
func (w *widthsRun) measureLines(ctx context.Context, f fixture, lines []*widthLine) {
	if ctx.Err() != nil {
		return
	}
	n, begun := lines[0].n, time.Now()
	// The contenders take turns, unless the figures do not matter.
	atOnce := 1
	if w.quick {
		atOnce = len(w.configs)
	}
	err := w.withSubjects(ctx, f, n, func(subjects []*subject) error {
		for _, l := range lines {
			err := forEachIndex(ctx, len(subjects), atOnce, func(index int) error {
				l.samples[index] = append(l.samples[index], subjects[index].sample(ctx, l.run, n))
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	for _, l := range lines {
		l.setupFailure = cmp.Or(l.setupFailure, err)
	}
	logf("%5.1f s  %s, from the row %s on", time.Since(begun).Seconds(), lines[0].input(), lines[0].id)
}
