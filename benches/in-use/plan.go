package main

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
)

// plan holds the flags that say which rows a comparison with etcd runs, and how often.
type plan struct {
	etcd, only  string
	rounds      int
	list, quick bool
}

func (p *plan) addFlags(flags *flag.FlagSet) {
	flags.StringVar(&p.etcd, "etcd", "", "`folder` with etcd's binaries; if empty, only Setstone is measured (not in widths)")
	flags.StringVar(&p.only, "only", "", "run the rows whose id contains one of these `texts`, separated by commas; ^ and $ match its ends")
	flags.IntVar(&p.rounds, "rounds", 0, "`number` of rounds (default 3)")
	flags.BoolVar(&p.list, "list", false, "list the rows")
	flags.BoolVar(&p.quick, "quick", false, "use tiny stores, short rows and one round, to test the benchmark")
}

func (p *plan) roundCount() int {
	if p.quick {
		return cmp.Or(p.rounds, 1)
	}
	return cmp.Or(p.rounds, 3)
}

// choose returns the rows whose id matches one of the texts, which are separated by commas.
func choose[Row interface{ identifier() string }](rows []Row, texts string) ([]Row, error) {
	wanted := map[string]bool{}
	for text := range strings.SplitSeq(texts, ",") {
		found := false
		for _, r := range rows {
			if matchesID(r.identifier(), text) {
				wanted[r.identifier()], found = true, true
			}
		}
		if !found {
			return nil, fmt.Errorf("no row's id contains %q; --list shows the rows", text)
		}
	}
	return slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return !wanted[r.identifier()] }), nil
}

// matchesID returns whether an id contains a text, in which ^ and $ stand for the ends of the id.
// An id GROUP/NAME needs a text that begins with its group.
func matchesID(id, text string) bool {
	group, _, isInGroup := strings.Cut(id, "/")
	namesGroup := strings.HasPrefix(strings.TrimPrefix(text, "^"), group)
	return strings.Contains("^"+id+"$", text) && (!isInGroup || namesGroup)
}
