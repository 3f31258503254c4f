package main

import (
	"bytes"
	"compress/flate"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestObjectsDifferAndCompressAsPodsDo(t *testing.T) {
	seen := map[string]bool{}
	for number := range 200 {
		value := seededObject(number/2, podBytes, uint64(number))
		var packed bytes.Buffer
		writer, _ := flate.NewWriter(&packed, flate.BestSpeed)
		writer.Write([]byte(value))
		writer.Close()
		share := float64(packed.Len()) / podBytes
		if len(value) != podBytes || seen[value] || strings.Contains(value, "\x00") || share < 0.22 || share > 0.32 {
			t.Fatalf("object %d has %d bytes, and shrinks to %.2f", number/2, len(value), share)
		}
		seen[value] = true
	}
}

func TestOnlyALongTrialConfirmsTheNodesHeld(t *testing.T) {
	upTo := func(limit int) func(int) bool { return func(nodes int) bool { return nodes <= limit } }
	for _, c := range []struct{ short, long, want int }{{3100, 3100, 3000}, {3100, 2000, 1920}, {200, 200, 187}, {3100, 0, 0}, {0, 0, 0}} {
		if got := confirmHeld(largestHeld(upTo(c.short)), upTo(c.long)); got != c.want {
			t.Errorf("%v: %d nodes", c, got)
		}
	}
}

func TestKubernetesRunsOnlyByName(t *testing.T) {
	for text, want := range map[string]int{"": 0, "store": 0, "kubernetes": 5, "kubernetes/store": 1} {
		chosen, err := choose((&benchmark{}).rows(), text)
		others := func(r row) bool { return !strings.HasPrefix(r.id, kubernetesPrefix) }
		if got := len(slices.DeleteFunc(chosen, others)); err != nil || got != want {
			t.Errorf("%q chooses %d rows: %v", text, got, err)
		}
	}
}

func TestSlowWritesThatOverlapAreOneStall(t *testing.T) {
	at := func(milliseconds int64) time.Time { return time.UnixMilli(milliseconds) }
	var slow stalls
	for _, write := range [][2]int64{{900, 1010}, {50, 200}, {0, 300}, {250, 400}} {
		slow.add(at(write[0]), at(write[1]))
	}
	want := []stall{{at(0), at(400), 3, 300 * time.Millisecond}, {at(900), at(1010), 1, 110 * time.Millisecond}}
	if got := slow.merged(); !slices.Equal(got, want) {
		t.Errorf("%v", got)
	}
}
