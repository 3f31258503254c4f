package main

import (
	"slices"
)

// widthFixtures returns all rows of the table of widths.
func widthFixtures() []fixture {
	return slices.Concat(storeFixtures(), writeFixtures(), watchFixtures(), leaseFixtures(), userFixtures(), connectionFixtures())
}

const (
	otherWork = "other work"
	equalWork = "equal work"
)

// uncountedRows names the rows that the summary leaves out, because half of etcd's time is no goal for them.
var uncountedRows = map[string]string{
	// etcd hashes its database file, which Setstone does not have.
	"hash": otherWork,
	"stop": otherWork,
	// Setstone restores into the running cluster, and etcdutl into a directory.
	"cmd-restore":         otherWork,
	"objects-cmd-restore": otherWork,
	// Both stores run the same bcrypt.
	"login":           equalWork,
	"jwt-hs256-login": equalWork,
	"jwt-es256-login": equalWork,
	"jwt-rs256-login": equalWork,
}

// script drives a member whose input has the size n. It fails through must and check.
type script func(s *subject, n int)

// job says whether the work that a call asks for grows with the input.
type job int

const (
	fixedJob job = iota
	growingJob
)

// widthRow is one feature. Its script prepares a call, and passes it to timeReads, timeWrites or timeOnce.
type widthRow struct {
	id  string
	job job
	run script
}

func (r widthRow) identifier() string { return r.id }

// fixture is a new member with content, at a small and at a large size. Its rows share it, and run in their order.
type fixture struct {
	// What the sizes count.
	unit         string
	small, large int
	// Optional. Turns a scaled size into one that the members accept.
	fit func(n int) int
	// Optional. Changes the member's settings.
	configure func(config *clusterConfig, n int)
	// Optional. Writes the content.
	fill script
	rows []widthRow
}

// largeAt returns the large size at a scale. It is at least twice the small one, so that growth has a meaning.
func (f fixture) largeAt(scale float64) int {
	n := max(int(float64(f.large)*scale), 2*f.small)
	if f.fit != nil {
		return f.fit(n)
	}
	return n
}

func atMost(limit int) func(int) int { return func(n int) int { return min(n, limit) } }

// clusterConfig returns the settings of a contender's member. The caller's flags come last.
func (f fixture) clusterConfig(config clusterConfig, n int) clusterConfig {
	callersFlags := config.flags
	// The log level is the default of both stores, so that a feature pays for what it logs.
	config.flags = []string{"--log-level", "info", "--max-txn-ops", "100000", "--bcrypt-cost", "4"}
	config.alone = true
	if f.configure != nil {
		f.configure(&config, n)
	}
	config.flags = append(config.flags, callersFlags...)
	return config
}

// lines returns the lines of the fixture's rows, without samples.
func (f fixture) lines(scale float64) (small, large []*widthLine) {
	for index, r := range f.rows {
		small = append(small, &widthLine{widthRow: r, unit: f.unit, n: f.small})
		large = append(large, &widthLine{widthRow: r, unit: f.unit, n: f.largeAt(scale), small: small[index]})
	}
	return small, large
}

// chooseFixtures keeps the rows that --only names, and the fixtures that still have one.
func chooseFixtures(fixtures []fixture, only string) (chosen []fixture, err error) {
	var rows []widthRow
	for _, f := range fixtures {
		rows = append(rows, f.rows...)
	}
	if rows, err = choose(rows, only); err != nil {
		return nil, err
	}
	isUnwanted := func(r widthRow) bool {
		return !slices.ContainsFunc(rows, func(wanted widthRow) bool { return wanted.id == r.id })
	}
	for _, f := range fixtures {
		if f.rows = slices.DeleteFunc(slices.Clone(f.rows), isUnwanted); len(f.rows) > 0 {
			chosen = append(chosen, f)
		}
	}
	return chosen, nil
}
