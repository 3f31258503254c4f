package main

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
)

// measuredLine returns a line with one round, in which etcd and Setstone have used the given CPU times.
func measuredLine(id string, n int, etcd, setstone float64) *widthLine {
	l := &widthLine{widthRow: widthRow{id: id, job: growingJob}, unit: "keys", n: n}
	l.samples[etcdContender] = []widthSample{{cpu: etcd}}
	l.samples[setstoneContender] = []widthSample{{cpu: setstone}}
	return l
}

func TestGrowthIsRelativeToTheJob(t *testing.T) {
	large := measuredLine("range", 1000, 100, 400)
	large.small = measuredLine("range", 10, 1, 2)
	if etcd, setstone := large.growth(etcdContender), large.growth(setstoneContender); etcd != 1 || setstone != 2 {
		t.Errorf("a growing job has the growths %v and %v", etcd, setstone)
	}
	large.job = fixedJob
	if growth := large.growth(setstoneContender); growth != 200 {
		t.Errorf("a fixed job has the growth %v", growth)
	}
	large.small.samples[etcdContender][0].failure = errors.New("refused")
	if growth := large.growth(setstoneContender); !math.IsNaN(growth) {
		t.Errorf("a failed small line gives the growth %v", growth)
	}
}

func TestTheSummaryLeavesOutOtherWork(t *testing.T) {
	half, slow, hash := measuredLine("get", 10, 2, 1), measuredLine("get", 100, 20, 40), measuredLine("hash", 100, 1, 90)
	slow.small, hash.small = half, measuredLine("hash", 10, 1, 1)
	table := widthTable{half, slow, measuredLine("put", 10, 1, 1), hash.small, hash}
	const want = "* Lines above half of etcd's CPU time: 2 of 3\n" +
		"* Lines above etcd's CPU time: 1\n  * `get`, 100 keys: 2.00\n" +
		"* Lines with a growth above 3: 1\n  * `get`, 100 keys: 4.00\n" +
		"* Lines not counted: 2 with other or equal work, and 0 that failed\n"
	if got := table.summary(); got != want {
		t.Errorf("the summary is\n%s", got)
	}
	if first := strings.Split(table.markdown(), "\n")[2]; !strings.HasPrefix(first, "| `hash` (other work) | 100 keys | 90.00 |") {
		t.Errorf("the table begins with %s", first)
	}
	if err := table.failures(); err != nil {
		t.Errorf("a bad ratio fails the run: %v", err)
	}
}

func TestDifferingAnswersAndFailedCallsFailTheRun(t *testing.T) {
	for name, spoil := range map[string]func(*widthLine){
		"Setstone's answer": func(l *widthLine) { l.samples[setstoneContender][0].answer = 1 },
		"the old answer":    func(l *widthLine) { l.samples[oldContender] = []widthSample{{answer: 1}} },
		"a later round":     func(l *widthLine) { l.samples[etcdContender] = []widthSample{{}, {answer: 1}} },
		"a call":            func(l *widthLine) { l.samples[setstoneContender][0].failure = errors.New("refused") },
		"a start":           func(l *widthLine) { l.setupFailure = errors.New("ended") },
	} {
		l := measuredLine("range", 10, 2, 1)
		spoil(l)
		table := widthTable{l}
		if table.failures() == nil || strings.Contains(table.markdown(), "range") {
			t.Errorf("%s does not fail its line", name)
		}
	}
}

func TestAFailedCallerEndsTheScript(t *testing.T) {
	s, refused := &subject{ctx: t.Context()}, errors.New("refused")
	err := catch(func() {
		s.together(10, 3, func(i int) {
			if i == 7 {
				check(refused)
			}
		})
	})
	if !errors.Is(err, refused) {
		t.Errorf("the script ends with %v", err)
	}
}

func TestEachRowOfWidthsCanBeChosenAlone(t *testing.T) {
	all := widthFixtures()
	var ids []string
	for _, f := range all {
		for _, r := range f.rows {
			ids = append(ids, r.id)
			chosen, err := chooseFixtures(all, "^"+r.id+"$")
			if err != nil || len(chosen) != 1 || len(chosen[0].rows) != 1 {
				t.Errorf("%s is not chosen alone: %v", r.id, err)
			}
		}
	}
	for id := range uncountedRows {
		if !slices.Contains(ids, id) {
			t.Errorf("the uncounted row %s does not exist", id)
		}
	}
}
