package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// counter ends a count and returns it, or returns why it is unknown. It must be called exactly once.
type counter func() (float64, error)

func unknownCount(cause error) counter { return func() (float64, error) { return 0, cause } }

// countSystemCalls starts to count for all threads of the processes. Until the count ends, every system call on the
// machine is a little slower.
func countSystemCalls(pids []int) counter {
	id, err := tracepointID("raw_syscalls/sys_enter")
	if err != nil {
		return unknownCount(err)
	}
	return countKernelEvents(pids, unix.PERF_TYPE_TRACEPOINT, id)
}

// countContextSwitches starts to count for all threads of the processes. /proc would forget threads that end.
func countContextSwitches(pids []int) counter {
	return countKernelEvents(pids, unix.PERF_TYPE_SOFTWARE, unix.PERF_COUNT_SW_CONTEXT_SWITCHES)
}

// tracepointID returns the number by which perf_event_open(2) knows a tracepoint.
func tracepointID(name string) (uint64, error) {
	path := "/events/" + name + "/id"
	id, err := numberAfter("/sys/kernel/tracing"+path, "")
	if !errors.Is(err, os.ErrNotExist) {
		return uint64(id), err
	}
	// A mount that is attached to no folder is visible only here, and ends with its descriptor.
	tracefs, err := unix.Fsopen("tracefs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, fmt.Errorf("opening tracefs: %w", err)
	}
	defer unix.Close(tracefs)
	if err := unix.FsconfigCreate(tracefs); err != nil {
		return 0, fmt.Errorf("opening tracefs: %w", err)
	}
	mount, err := unix.Fsmount(tracefs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return 0, fmt.Errorf("mounting tracefs: %w", err)
	}
	defer unix.Close(mount)
	id, err = numberAfter(fmt.Sprint("/proc/self/fd/", mount, path), "")
	return uint64(id), err
}

// countKernelEvents opens a counter for each thread. Threads that start later inherit it.
func countKernelEvents(pids []int, kind uint32, event uint64) counter {
	var descriptors []int
	finish := func() (total float64, err error) {
		for _, descriptor := range descriptors {
			var count [8]byte
			err = errors.Join(err, errorOf(unix.Read(descriptor, count[:])))
			total += float64(binary.NativeEndian.Uint64(count[:]))
		}
		for _, descriptor := range descriptors {
			unix.Close(descriptor)
		}
		return total, err
	}
	settings := unix.PerfEventAttr{Type: kind, Config: event, Bits: unix.PerfBitInherit}
	settings.Size = uint32(unsafe.Sizeof(settings))
	threads, err := threadsOf(pids)
	if err != nil {
		return unknownCount(err)
	}
	for _, thread := range threads {
		descriptor, err := unix.PerfEventOpen(&settings, thread, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
		switch {
		case err == nil:
			descriptors = append(descriptors, descriptor)
		case errors.Is(err, unix.ESRCH):
			// The thread has ended meanwhile.
		default:
			finish()
			return unknownCount(fmt.Errorf("perf_event_open for thread %d: %w", thread, err))
		}
	}
	return finish
}

func threadsOf(pids []int) (threads []int, err error) {
	for _, pid := range pids {
		entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			thread, err := strconv.Atoi(entry.Name())
			if err != nil {
				return nil, err
			}
			threads = append(threads, thread)
		}
	}
	return threads, nil
}
