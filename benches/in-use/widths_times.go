package main

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"time"
)

// timeFixture returns the commands that select revisions by their time.
func timeFixture() fixture {
	return fixture{unit: "keys", small: 1000, large: 100_000, fill: fillWithMarkedHistory, rows: []widthRow{
		{"cmd-history-since", growingJob, listLastHour},
		{"cmd-get-at", fixedJob, func(s *subject, _ int) { s.timePrinting("get " + filledKey(0) + " --at " + s.firstValuesMark) }},
		{"cmd-export-at", growingJob, func(s *subject, _ int) { s.timePrinting("export " + filledPrefix + " --at " + s.firstValuesMark) }},
	}}
}

// fillWithMarkedHistory writes n keys, marks that state, and writes half of them again.
func fillWithMarkedHistory(s *subject, n int) {
	fillOnce(s, n)
	s.firstValuesMark = s.markPresent()
	s.putKeys(filledPrefix, n/2, keyValueBytes)
}

// keepsTimes is false for an earlier Setstone too, which may be from before level 7.
func (s *subject) keepsTimes() bool { return s.contender == setstoneContender }

// markPresent returns the value of --at that selects the present state: a time, or else the revision.
func (s *subject) markPresent() string {
	if !s.keepsTimes() {
		return fmt.Sprint(must(s.Get(s.ctx, "none")).Header.Revision)
	}
	now := time.Now()
	// Writes of one second share their time, so the next write must wait for the next second.
	check(sleep(s.ctx, time.Until(now.Truncate(time.Second).Add(time.Second))))
	return now.UTC().Format("2006-01-02T15:04:05.000Z")
}

// timePrinting measures a command of Setstone that must print the same for every contender.
func (s *subject) timePrinting(line string) {
	s.timeReads(func() int {
		checksum := crc32.NewIEEE()
		s.runToolInto(checksum, "", s.setstoneTool(line)...)
		return int(checksum.Sum32())
	})
}

// listLastHour lists every change. Only the number of lines is the same for all contenders.
func listLastHour(s *subject, _ int) {
	since := "1"
	if s.keepsTimes() {
		since = "1h"
	}
	s.timeReads(func() int {
		var lines lineCounter
		s.runToolInto(&lines, "", s.setstoneTool("history --prefix "+filledPrefix+" --since "+since)...)
		return int(lines)
	})
}

type lineCounter int

func (c *lineCounter) Write(text []byte) (int, error) {
	*c += lineCounter(bytes.Count(text, []byte("\n")))
	return len(text), nil
}
