package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// requireDisk refuses a folder in memory, where a sync costs nothing.
func requireDisk(folder string) error {
	var volume unix.Statfs_t
	if err := unix.Statfs(folder, &volume); err != nil {
		return fmt.Errorf("--data %s: %w", folder, err)
	}
	if volume.Type == unix.TMPFS_MAGIC {
		return fmt.Errorf("%s is in memory; pass a folder on a disk as --data", folder)
	}
	return nil
}

// cpuTime returns the time for which the threads of a process have run, including those that have ended.
func cpuTime(pid int) (time.Duration, error) {
	// The id that clock_getcpuclockid(3) computes. /proc counts only in steps of 10 ms.
	clock := int32(^pid<<3 | 2)
	var used unix.Timespec
	if err := unix.ClockGettime(clock, &used); err != nil {
		return 0, fmt.Errorf("reading the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(used.Nano()), nil
}

func cpuTimeOfEnded(state *os.ProcessState) time.Duration {
	return state.UserTime() + state.SystemTime()
}

// hasBusyThread returns whether a thread of a process runs, or waits for a processor or for the disk.
func hasBusyThread(pid int) (bool, error) {
	threads, err := threadsOf([]int{pid})
	for _, thread := range threads {
		// A thread that has ended meanwhile has no file, and is not busy.
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/stat", pid, thread))
		if strings.Contains(string(stat), ") R ") || strings.Contains(string(stat), ") D ") {
			return true, nil
		}
	}
	return false, err
}

func residentBytes(pid int) (float64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, err
	}
	var mapped, resident int
	_, err = fmt.Sscan(string(text), &mapped, &resident)
	return float64(resident * os.Getpagesize()), err
}

// numberAfter returns the number that follows a label in a file.
func numberAfter(path, label string) (number float64, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), label)
	_, err = fmt.Sscan(rest, &number)
	return number, err
}

// anonymousBytes returns the resident memory of a process without mapped files, which the system can evict.
func anonymousBytes(pid int) (float64, error) {
	kibibytes, err := numberAfter(fmt.Sprintf("/proc/%d/status", pid), "RssAnon:")
	return kibibytes * 1024, err
}

// loopbackBytes returns what all processes have sent over the loopback interface.
func loopbackBytes() (float64, error) { return numberAfter("/proc/net/dev", " lo:") }

// peakBytes returns the highest resident memory of a process since the last call, or since its start.
func peakBytes(pid int) (float64, error) {
	kibibytes, err := numberAfter(fmt.Sprintf("/proc/%d/status", pid), "VmHWM:")
	// proc(5) defines the number that resets the peak.
	return kibibytes * 1024, errors.Join(err, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0))
}

// writtenBytes syncs the file system of a folder, and returns what its disk has written so far, or 0 if that is
// unknown. /proc/PID/io would count a whole folio of the page cache for each small write.
func writtenBytes(folder string) float64 {
	const sectorBytes, writtenSectorsField = 512, 6
	file, err := os.Open(folder)
	if err != nil {
		return 0
	}
	defer file.Close()
	var info unix.Stat_t
	if unix.Syncfs(int(file.Fd())) != nil || unix.Fstat(int(file.Fd()), &info) != nil {
		return 0
	}
	text, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(info.Dev), unix.Minor(info.Dev)))
	fields := strings.Fields(string(text))
	if len(fields) <= writtenSectorsField {
		return 0
	}
	sectors, _ := strconv.ParseFloat(fields[writtenSectorsField], 64)
	return sectors * sectorBytes
}

func descriptorCount(pid int) (float64, error) {
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	return float64(len(entries)), err
}

// eachFile visits the regular files below a folder. It skips those that a member removes meanwhile.
func eachFile(folder string, visit func(path string, info fs.FileInfo) error) error {
	return filepath.Walk(folder, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			err = visit(path, info)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// diskBytes returns the space that the files below a folder take. A file with several links counts once.
func diskBytes(folder string) (float64, error) {
	total, seen := 0.0, map[uint64]bool{}
	err := eachFile(folder, func(_ string, info fs.FileInfo) error {
		if file := info.Sys().(*syscall.Stat_t); !seen[file.Ino] {
			seen[file.Ino] = true
			total += float64(file.Blocks * 512)
		}
		return nil
	})
	return total, err
}

// evictFromPageCache makes the next reader of the files below a folder read the disk.
func evictFromPageCache(folder string) error {
	return eachFile(folder, func(path string, _ fs.FileInfo) error {
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		return errors.Join(file.Sync(), unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
	})
}

// sumOfMetric adds up all series of a metric in Prometheus' text format.
func sumOfMetric(page, name string) (sum float64, err error) {
	err = fmt.Errorf("the member has no metric %s", name)
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"{") {
			words := strings.Fields(line)
			var value float64
			if value, err = strconv.ParseFloat(words[len(words)-1], 64); err != nil {
				return 0, err
			}
			sum += value
		}
	}
	return sum, err
}
