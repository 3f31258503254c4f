package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

type figure int

const (
	callsPerSecond figure = iota
	cpuMicroseconds
	p50
	p99
	p999
	longestCall
	snapshots
	transferSeconds
	joinSeconds
	diskBytesPerCall
	totalMebibytes
	largestMebibytes
	saveSeconds
	compactionSeconds
	afterStopSeconds
	afterKillSeconds
	handOverMilliseconds
	killMilliseconds
	fillSeconds
	backupSeconds
	volumeMebibytes
	anonymousMebibytes
	sentMebibytes
	backupMebibytes
	seedSeconds
	speedPercent
	modestP50
	packetsPerCall
	systemCallsPerCall
	contextSwitchesPerCall
	// From here on, 0 is a result.
	worstSpeedPercent
	growthMebibytes
	nodesHeld
	failedPercent
	slowPercent
	// From here on, the tables show the worst round, because these should never happen.
	failedCalls
	failedHeavyCalls
	lostLeases
	elections
	figureCount
)

var headings = [figureCount]string{
	"Calls/s", "Server CPU per call, µs", "p50, ms", "p99, ms", "p99.9, ms", "Longest, ms", "Setstone's snapshots",
	"Transfer, s", "From the start until it serves, s", "Disk, bytes per call",
	"All members, MiB", "Largest member, MiB",
	"Snapshot to a file, s", "Compaction, s", "Restart after a stop, s", "Restart after a kill, s",
	"Pause at a hand-over, ms", "Pause when the leader is killed, ms",
	"Filling, s", "Backup, s", "Volume, MiB", "Anonymous memory, MiB", "Sent to the new member, MiB",
	"Backup, MiB", "Seed, s",
	"Writers' speed, %", "Modest put and get, p50, ms",
	"Packets between members per call", "System calls per call", "Context switches per call",
	"In the worst second, %",
	"Growth of a member, MiB", "Nodes held", "Failed calls, %", "Calls over 250 ms, %",
	"Failed calls", "Failed heavy calls", "Lost leases", "Elections",
}

// figures is the result of one row for one system in one round. A figure that was not measured is 0.
type figures [figureCount]float64

func (f figures) String() string {
	var parts []string
	for index, value := range f {
		if value > 0 {
			parts = append(parts, headings[index]+": "+rounded(value))
		}
	}
	return strings.Join(parts, "; ")
}

type outcomes struct {
	rounds map[system][]figures
	// The first failure. A row that has failed in any round shows no figures.
	failure error
}

// results holds the outcomes by the id of their row.
type results map[string]*outcomes

func (all results) add(r row, of system, result figures, err error) {
	if all[r.id] == nil {
		all[r.id] = &outcomes{rounds: map[system][]figures{}}
	}
	o := all[r.id]
	switch {
	case err == nil:
		o.rounds[of] = append(o.rounds[of], result)
	case o.failure != nil:
	case errors.Is(err, errNotMeasured):
		o.failure = err
	default:
		o.failure = fmt.Errorf("**FAILED** with %s: %w", of, err)
	}
}

// failures returns an error that names the rows that have failed.
func (all results) failures(rows []row) error {
	var ids []string
	for _, r := range rows {
		if o := all[r.id]; o != nil && o.failure != nil && !errors.Is(o.failure, errNotMeasured) {
			ids = append(ids, r.id)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return errors.New("these rows have failed: " + strings.Join(ids, ", "))
}

// tables returns the medians of the rounds in Markdown.
func (all results) tables(rows []row) string {
	return "\nEach cell is etcd → Setstone (Setstone's figure divided by etcd's), or Setstone's figure alone.\n" +
		all.table(rows, []rowKind{readRow, writeRow}, callsPerSecond, cpuMicroseconds, p50, p99, p999, diskBytesPerCall, snapshots) +
		all.table(rows, []rowKind{singleCallerRow}, callsPerSecond, cpuMicroseconds, p50, p99, diskBytesPerCall, snapshots) +
		all.table(rows, []rowKind{watchRow}, callsPerSecond, cpuMicroseconds, p50, p99, diskBytesPerCall) +
		all.table(rows, []rowKind{joinRow}, transferSeconds, joinSeconds) +
		all.table(rows, []rowKind{memoryRow}, totalMebibytes, largestMebibytes) +
		all.table(rows, []rowKind{upkeepRow}, largestMebibytes, saveSeconds, compactionSeconds, afterStopSeconds, afterKillSeconds) +
		all.table(rows, []rowKind{failoverRow}, handOverMilliseconds, killMilliseconds) +
		all.table(rows, []rowKind{busyJoinRow}, joinSeconds, speedPercent, worstSpeedPercent) +
		all.table(rows, []rowKind{backupRow}, speedPercent) +
		all.table(rows, []rowKind{ordinaryDayRow}, callsPerSecond, cpuMicroseconds, p50, p99, modestP50,
			packetsPerCall, systemCallsPerCall, contextSwitchesPerCall) +
		all.table(rows, []rowKind{badDayRow}, p99, failedPercent, slowPercent, callsPerSecond, growthMebibytes,
			failedCalls, failedHeavyCalls, lostLeases, elections) +
		all.table(rows, []rowKind{kubernetesRow}, fillSeconds, p50, p99, longestCall, failedCalls, cpuMicroseconds, volumeMebibytes,
			anonymousMebibytes, afterKillSeconds, backupSeconds, joinSeconds, sentMebibytes) +
		all.table(rows, []rowKind{automaticBackupRow}, backupMebibytes, backupSeconds, p99, longestCall, failedCalls, seedSeconds) +
		all.table(rows, []rowKind{leaderRow}, callsPerSecond, p50, p99, elections) +
		all.table(rows, []rowKind{nodesHeldRow}, nodesHeld) +
		all.table(rows, []rowKind{busyUpkeepRow}, fillSeconds, volumeMebibytes, afterKillSeconds, joinSeconds, compactionSeconds,
			backupSeconds, anonymousMebibytes, p99, longestCall, failedCalls, elections)
}

// json returns the figures of each round by row and system. It omits those that are 0.
func (all results) json() ([]byte, error) {
	samples := []map[string]any{}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		for _, of := range []system{etcdSystem, setstoneSystem} {
			for _, round := range all[id].rounds[of] {
				sample := map[string]any{"row": id, "system": of}
				for column, value := range round {
					if value > 0 {
						sample[headings[column]] = value
					}
				}
				samples = append(samples, sample)
			}
		}
	}
	return json.Marshal(samples)
}

func (all results) table(rows []row, kinds []rowKind, columns ...figure) string {
	var body strings.Builder
	for _, r := range rows {
		o := all[r.id]
		if o == nil || !slices.Contains(kinds, r.kind) {
			continue
		}
		cells := make([]string, len(columns))
		if o.failure != nil {
			firstLine, _, _ := strings.Cut(o.failure.Error(), "\n")
			cells[0] = strings.ReplaceAll(firstLine, "|", "/")
		} else {
			for index, column := range columns {
				cells[index] = o.cell(column)
			}
		}
		body.WriteString(markdownLine(append([]string{"`" + r.id + "`: " + r.name}, cells...)))
	}
	if body.Len() == 0 {
		return ""
	}
	head := []string{"Row"}
	for _, column := range columns {
		head = append(head, headings[column])
	}
	return "\n" + markdownHead(head) + body.String()
}

func markdownLine(cells []string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func markdownHead(cells []string) string {
	return markdownLine(cells) + strings.Repeat("|---", len(cells)) + "|\n"
}

func (o *outcomes) cell(column figure) string {
	etcd, setstone := o.summary(etcdSystem, column), o.summary(setstoneSystem, column)
	shown := func(of system, value float64) string {
		switch {
		case len(o.rounds[of]) > 0 && value == 0 && column >= packetsPerCall && column <= contextSwitchesPerCall:
			return "unknown"
		case len(o.rounds[of]) == 0 || value == 0 && column < worstSpeedPercent:
			return "–"
		case value == 0 || column >= failedCalls:
			return grouped(value)
		default:
			return rounded(value)
		}
	}
	switch {
	case column == snapshots && setstone > 0:
		return fmt.Sprint(setstone)
	case len(o.rounds[etcdSystem]) == 0 || etcd+setstone == 0 && column < worstSpeedPercent:
		return shown(setstoneSystem, setstone)
	case etcd == 0 || setstone == 0 || column >= failedPercent:
		return shown(etcdSystem, etcd) + " → " + shown(setstoneSystem, setstone)
	default:
		return fmt.Sprintf("%s → %s (%.2f)", rounded(etcd), rounded(setstone), setstone/etcd)
	}
}

// summary returns the median of the rounds that have the figure, or the worst of them.
func (o *outcomes) summary(of system, column figure) float64 {
	var values []float64
	for _, round := range o.rounds[of] {
		if round[column] > 0 || column >= worstSpeedPercent {
			values = append(values, round[column])
		}
	}
	if column >= failedCalls {
		return slices.Max(append(values, 0))
	}
	return median(values)
}

// rounded keeps about three digits, and all before the point.
func rounded(value float64) string {
	switch {
	case value >= 100:
		return grouped(value)
	case value >= 10:
		return fmt.Sprintf("%.1f", value)
	default:
		return fmt.Sprintf("%.2f", value)
	}
}

// grouped returns a whole number with commas between the thousands.
func grouped(value float64) string {
	digits := strconv.FormatFloat(value, 'f', 0, 64)
	for end := len(digits) - 3; end > 0; end -= 3 {
		digits = digits[:end] + "," + digits[end:]
	}
	return digits
}

func size(bytes int) string {
	switch {
	case bytes >= 1<<20:
		return fmt.Sprint(bytes>>20, " MiB")
	case bytes >= 1<<10:
		return fmt.Sprint(bytes>>10, " KiB")
	default:
		return fmt.Sprint(bytes, " B")
	}
}
