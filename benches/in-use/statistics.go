package main

import (
	"slices"
	"time"
)

func millisecondsSince(instant time.Time) float64 {
	return float64(time.Since(instant)) / float64(time.Millisecond)
}

// percentile returns the value that `perMille` thousandths of the sorted values do not exceed. It returns 0 if
// there are so few values that none would lie above it.
func percentile(sorted []float64, perMille int) float64 {
	rank := (len(sorted)*perMille + 999) / 1000
	if rank >= len(sorted) {
		return 0
	}
	return sorted[rank-1]
}

// summarize sorts the times of calls, and returns their number, their percentiles and the longest.
func summarize(times []float64) tally {
	slices.Sort(times)
	result := tally{Calls: len(times), P50: percentile(times, 500), P99: percentile(times, 990), P999: percentile(times, 999)}
	if len(times) > 0 {
		result.Longest = times[len(times)-1]
	}
	return result
}

func sum(values []float64) (total float64) {
	for _, value := range values {
		total += value
	}
	return total
}

// median returns 0 without values.
func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
