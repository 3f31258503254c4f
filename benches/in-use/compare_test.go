package main

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestAPercentileNeedsEnoughSamples(t *testing.T) {
	times := make([]float64, 1000)
	for index := range times {
		times[index] = float64(1000 - index)
	}
	if got := summarize(times); got != (tally{Calls: 1000, P50: 500, P99: 990, P999: 999, Longest: 1000}) {
		t.Errorf("1,000 samples: %v", got)
	}
	if got := summarize(times[:999]); got.P999 != 0 || got.P99 == 0 {
		t.Errorf("999 samples: %v", got)
	}
	if got := summarize(nil); got != (tally{}) {
		t.Errorf("no samples: %v", got)
	}
}

func TestCallsStartWhileEarlierOnesHang(t *testing.T) {
	stop := make(chan struct{})
	var dues sync.Map
	err := atFixedRate(time.Millisecond, stop, func(number int, due time.Time) {
		dues.Store(number, due)
		if number == 20 {
			close(stop)
		}
		<-stop
	})
	first, _ := dues.Load(0)
	last, _ := dues.Load(20)
	if err != nil || last.(time.Time).Sub(first.(time.Time)) != 20*time.Millisecond {
		t.Errorf("the calls were due at %v and %v: %v", first, last, err)
	}
}

func TestARelayDelaysARoundTrip(t *testing.T) {
	listen := func() net.Listener {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { listener.Close() })
		return listener
	}
	echo, front := listen(), listen()
	go func() {
		if connection, err := echo.Accept(); err == nil {
			defer connection.Close()
			io.Copy(connection, connection)
		}
	}()
	var roundTrip atomic.Int64
	roundTrip.Store(int64(20 * time.Millisecond))
	go relay(front, echo.Addr().String(), &roundTrip)
	connection, err := net.Dial("tcp", front.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer connection.Close()
	connection.SetDeadline(time.Now().Add(callTimeout))
	sent, received, begun := randomValue(1<<20), make([]byte, 1<<20), time.Now()
	go io.WriteString(connection, sent)
	_, err = io.ReadFull(connection, received)
	if took := time.Since(begun); err != nil || string(received) != sent || took < 20*time.Millisecond {
		t.Errorf("the echo differs, or came after only %v: %v", took, err)
	}
}

func TestNoRowRunsOnAStoreThatAnotherHasChanged(t *testing.T) {
	for _, group := range sharingGroups((&benchmark{}).rows()) {
		for _, r := range group[:len(group)-1] {
			if r.writes() || r.stage != group[len(group)-1].stage {
				t.Errorf("%s shares its cluster with %s", r.id, group[len(group)-1].id)
			}
		}
	}
}

func TestRowsAreChosenByID(t *testing.T) {
	rows := (&benchmark{}).rows()
	if chosen, err := choose(rows, "tls,ranges"); err != nil || len(chosen) != 3 {
		t.Errorf("%d rows: %v", len(chosen), err)
	}
	if chosen, err := choose(rows, "^churn$,^tls-,-single$"); err != nil || len(chosen) != 5 {
		t.Errorf("%d rows with anchors: %v", len(chosen), err)
	}
	if _, err := choose(rows, "ranges,typo"); err == nil {
		t.Error("a text without a row was accepted")
	}
}

// checkChosen checks how many rows of a kind each text of --only chooses.
func checkChosen(t *testing.T, kind rowKind, wanted map[string]int) {
	t.Helper()
	for text, want := range wanted {
		chosen, err := choose((&benchmark{}).rows(), text)
		if got := len(slices.DeleteFunc(chosen, func(r row) bool { return r.kind != kind })); err != nil || got != want {
			t.Errorf("%q chooses %d rows: %v", text, got, err)
		}
	}
}

func TestABadDayRunsOnlyByName(t *testing.T) {
	checkChosen(t, badDayRow, map[string]int{"": 0, "watch": 0, "bad-day": 17, "bad-day/lists,bad-day/flood": 2})
}

func TestABadDayShowsZerosAndTheWorstRound(t *testing.T) {
	r, all := row{id: "bad", kind: badDayRow}, results{}
	for _, lost := range []float64{0, 1, 0} {
		all.add(r, etcdSystem, figures{failedPercent: 37}, nil)
		all.add(r, setstoneSystem, figures{failedPercent: lost, lostLeases: lost, callsPerSecond: 2}, nil)
	}
	for column, want := range map[figure]string{
		failedPercent: "37.0 → 0", lostLeases: "0 → 1", elections: "0 → 0", callsPerSecond: "– → 2.00", p99: "–",
	} {
		if got := all[r.id].cell(column); got != want {
			t.Errorf("%s: %q instead of %q", headings[column], got, want)
		}
	}
}

func TestAFloorTakesMembersFromSetstoneAlone(t *testing.T) {
	b := benchmark{floor: true, setup: setup{setstone: os.Args[0]}}
	for system, members := range map[system]int{etcdSystem: 3, setstoneSystem: 1} {
		config, err := b.clusterConfig(system, stage{})
		c := cluster{clusterConfig: config}
		if err = errors.Join(err, c.chooseAddresses()); err != nil || len(c.members) != members {
			t.Errorf("%s has %d members: %v", system, len(c.members), err)
		}
		if _, err := b.clusterConfig(system, stage{forJoining: true}); !errors.Is(err, errNotMeasured) {
			t.Errorf("a join of %s: %v", system, err)
		}
	}
}

func TestTheTableShowsMediansAndFailures(t *testing.T) {
	rows, all := []row{{id: "good"}, {id: "bad"}, {id: "skipped"}}, results{}
	for _, rate := range []float64{1000, 9000, 2000} {
		all.add(rows[0], etcdSystem, figures{callsPerSecond: rate}, nil)
		all.add(rows[0], setstoneSystem, figures{callsPerSecond: 2 * rate}, nil)
		all.add(rows[1], etcdSystem, figures{callsPerSecond: rate}, nil)
	}
	all.add(rows[1], setstoneSystem, figures{}, errors.New("an election"))
	all.add(rows[2], etcdSystem, figures{}, errNotMeasured)
	for _, cell := range []string{"2,000 → 4,000 (2.00)", "**FAILED** with setstone: an election", "not measured"} {
		if text := all.tables(rows); !strings.Contains(text, "| "+cell+" |") {
			t.Errorf("%q is missing in %s", cell, text)
		}
	}
	if err := all.failures(rows); err == nil || !strings.HasSuffix(err.Error(), ": bad") {
		t.Errorf("failures: %v", err)
	}
}

func TestAFolderThatIsNoCgroupSetsNoLimit(t *testing.T) {
	folder := t.TempDir()
	_, err := newMemoryGroups(folder, memoryLimitBytes)
	if left, _ := os.ReadDir(folder); !errors.Is(err, errNotMeasured) || len(left) > 0 {
		t.Errorf("%d files are left: %v", len(left), err)
	}
}
