package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// Caches that hold only the small input explain a growth up to this.
const growthLimit = 3

// widthLine is a row at one size.
type widthLine struct {
	widthRow
	unit string
	n    int
	// The same row at the small size, or nil if this is that line.
	small *widthLine
	// By contender, one for each round.
	samples [oldContender + 1][]widthSample
	// Why the members could not be started or filled.
	setupFailure error
}

func (l *widthLine) input() string { return grouped(float64(l.n)) + " " + l.unit }

func (l *widthLine) median(of contender, figure func(widthSample) float64) float64 {
	var values []float64
	for _, sample := range l.samples[of] {
		values = append(values, figure(sample))
	}
	return median(values)
}

func (l *widthLine) cpu(of contender) float64 {
	return l.median(of, func(sample widthSample) float64 { return sample.cpu })
}

func (l *widthLine) cpuRatio() float64 { return l.cpu(setstoneContender) / l.cpu(etcdContender) }

// growth returns the CPU time for the large input over that for the small one, divided by the growth of the job.
// It returns NaN if there is no small line to compare with.
func (l *widthLine) growth(of contender) float64 {
	if l.small == nil || l.small.failure() != nil || l.small.cpu(of) == 0 {
		return math.NaN()
	}
	growth := l.cpu(of) / l.small.cpu(of)
	if l.job == growingJob {
		growth /= float64(l.n) / float64(l.small.n)
	}
	return growth
}

// failure returns why the figures of the line cannot be compared.
func (l *widthLine) failure() error {
	if l.setupFailure != nil {
		return l.setupFailure
	}
	for of, samples := range l.samples {
		for _, sample := range samples {
			if sample.failure != nil {
				return fmt.Errorf("%s: %w", contender(of), sample.failure)
			}
			if expected := l.samples[etcdContender][0].answer; sample.answer != expected {
				return fmt.Errorf("%s answers with a count of %d, and etcd first with %d", contender(of), sample.answer, expected)
			}
		}
	}
	return nil
}

// widthColumn is a column of figures. It is left out if `cell` is empty for every line.
type widthColumn struct {
	heading string
	cell    func(l *widthLine) string
}

var widthColumns = []widthColumn{
	{"CPU ratio", func(l *widthLine) string { return decimals(l.cpuRatio(), 2) }},
	{"CPU, ms", func(l *widthLine) string { return l.medians(3, func(s widthSample) float64 { return s.cpu }) }},
	{"Wall, ms", func(l *widthLine) string { return l.medians(2, func(s widthSample) float64 { return s.wall }) }},
	{"Memory, MiB", func(l *widthLine) string { return l.medians(0, func(s widthSample) float64 { return s.mebibytes }) }},
	{"Growth", func(l *widthLine) string {
		if l.small == nil {
			return ""
		}
		return decimals(l.growth(etcdContender), 2) + " → " + decimals(l.growth(setstoneContender), 2)
	}},
	{"Command's CPU, ms", func(l *widthLine) string {
		commandCPU := func(s widthSample) float64 { return s.commandCPU }
		if l.median(setstoneContender, commandCPU) == 0 {
			return ""
		}
		return l.medians(1, commandCPU)
	}},
	{"CPU ratio to old", func(l *widthLine) string {
		if len(l.samples[oldContender]) == 0 {
			return ""
		}
		return decimals(l.cpu(setstoneContender)/l.cpu(oldContender), 2)
	}},
}

// medians returns a cell with etcd's figure and Setstone's.
func (l *widthLine) medians(places int, figure func(widthSample) float64) string {
	return decimals(l.median(etcdContender, figure), places) + " → " + decimals(l.median(setstoneContender, figure), places)
}

func decimals(value float64, places int) string {
	if math.IsNaN(value) {
		return "–"
	}
	return fmt.Sprintf("%.*f", places, value)
}

type widthTable []*widthLine

// measured returns the lines without a failure, the worst CPU ratio first.
func (t widthTable) measured() widthTable {
	lines := slices.DeleteFunc(slices.Clone(t), func(l *widthLine) bool { return l.failure() != nil })
	slices.SortStableFunc(lines, func(a, b *widthLine) int { return cmp.Compare(b.cpuRatio(), a.cpuRatio()) })
	return lines
}

func (t widthTable) markdown() string {
	lines := t.measured()
	columns := slices.DeleteFunc(slices.Clone(widthColumns), func(column widthColumn) bool {
		return !slices.ContainsFunc(lines, func(l *widthLine) bool { return column.cell(l) != "" })
	})
	head := []string{"Row", "Input"}
	for _, column := range columns {
		head = append(head, column.heading)
	}
	var text strings.Builder
	text.WriteString(markdownHead(head))
	for _, l := range lines {
		cells := []string{"`" + l.id + "`", l.input()}
		if reason, isUncounted := uncountedRows[l.id]; isUncounted {
			cells[0] += " (" + reason + ")"
		}
		for _, column := range columns {
			cells = append(cells, column.cell(l))
		}
		text.WriteString(markdownLine(cells))
	}
	return text.String()
}

// summary counts the lines above half of etcd's CPU time, and names those above etcd's and those that grow too fast.
func (t widthTable) summary() string {
	var counted, uncounted, aboveHalf int
	var aboveEtcd, growing []string
	measured := t.measured()
	for _, l := range measured {
		if _, isUncounted := uncountedRows[l.id]; isUncounted {
			uncounted++
			continue
		}
		counted++
		named := func(figure float64) string { return fmt.Sprintf("  * `%s`, %s: %.2f\n", l.id, l.input(), figure) }
		if l.cpuRatio() > 0.5 {
			aboveHalf++
		}
		if l.cpuRatio() > 1 {
			aboveEtcd = append(aboveEtcd, named(l.cpuRatio()))
		}
		if growth := l.growth(setstoneContender); growth > growthLimit {
			growing = append(growing, named(growth))
		}
	}
	return fmt.Sprintf("* Lines above half of etcd's CPU time: %d of %d\n", aboveHalf, counted) +
		fmt.Sprintf("* Lines above etcd's CPU time: %d\n%s", len(aboveEtcd), strings.Join(aboveEtcd, "")) +
		fmt.Sprintf("* Lines with a growth above %d: %d\n%s", growthLimit, len(growing), strings.Join(growing, "")) +
		fmt.Sprintf("* Lines not counted: %d with other or equal work, and %d that failed\n", uncounted, len(t)-len(measured))
}

// failures returns an error that names each line with a failed call or with answers that differ.
func (t widthTable) failures() error {
	var failures []error
	for _, l := range t {
		if err := l.failure(); err != nil {
			failures = append(failures, fmt.Errorf("%s, %s, failed: %w", l.id, l.input(), err))
		}
	}
	return errors.Join(failures...)
}
