package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	// A member is idle if it uses less than a tenth of a core in this window, and no thread is busy at its end.
	idleWindow = 10 * time.Millisecond
	// Background work that lasts longer counts for the next measurement.
	settleLimit = 20 * time.Second
	// Pause in which etcd commits its database, which it does every 100 ms.
	etcdCommitPause = 100 * time.Millisecond
	// Calls that mostly wait are repeated for at most this multiple of --time.
	repeatWallFactor = 10
	// Interval at which a command's memory is read.
	commandPollInterval = 5 * time.Millisecond
)

// timedCall makes a call. It returns a number on which all contenders must agree, such as a count of keys.
type timedCall func() int

// callTally adds up the calls of one measurement.
type callTally struct {
	calls, answer               int
	memberCPU, commandCPU, wall time.Duration
	// Growth of the member's peak, or the whole peak of a command.
	memoryBytes float64
}

// widthSample is the result of one row on one member. Times are milliseconds per call.
type widthSample struct {
	// cpu includes commandCPU.
	cpu, commandCPU, wall float64
	mebibytes             float64
	answer                int
	failure               error
}

// sample runs the script of a row.
func (s *subject) sample(ctx context.Context, run script, n int) widthSample {
	s.tally = callTally{}
	if err := s.perform(ctx, run, n); err != nil {
		return widthSample{failure: err}
	}
	t := s.tally
	if t.calls == 0 {
		return widthSample{failure: errors.New("the row has timed no call")}
	}
	perCall := func(total time.Duration) float64 { return total.Seconds() * 1000 / float64(t.calls) }
	return widthSample{
		cpu: perCall(t.memberCPU + t.commandCPU), commandCPU: perCall(t.commandCPU), wall: perCall(t.wall),
		mebibytes: t.memoryBytes / (1 << 20), answer: t.answer,
	}
}

// timeReads measures a call that changes nothing.
func (s *subject) timeReads(call timedCall) { s.timeRepeated(0, call) }

// timeWrites measures a call that writes, and that can be repeated.
func (s *subject) timeWrites(call timedCall) { s.timeRepeated(etcdCommitPause, call) }

// timeOnce measures a call that cannot be repeated.
func (s *subject) timeOnce(call timedCall) {
	s.settle(etcdCommitPause)
	s.timeCalls(0, etcdCommitPause, call)
}

// timeRepeated takes a first call as the result if it is long, and as a warm-up otherwise.
func (s *subject) timeRepeated(pauseAfter time.Duration, call timedCall) {
	s.settle(0)
	s.timeCalls(0, pauseAfter, call)
	if s.tally.memberCPU+s.tally.commandCPU < s.settings.callsCPU {
		s.tally = callTally{memoryBytes: s.tally.memoryBytes}
		s.settle(0)
		s.timeCalls(s.settings.callsCPU, pauseAfter, call)
	}
}

// timeCalls makes a call, and repeats it until member, commands and this program have used the CPU time `limit`.
// It adds the calls to the tally, with the work that the member then does in the background.
func (s *subject) timeCalls(limit, pauseAfter time.Duration, call timedCall) {
	allCPU := func() time.Duration { return s.memberCPU() + s.tally.commandCPU + must(cpuTime(os.Getpid())) }
	// Reading the peak resets it.
	s.memberBytes(peakBytes)
	residentBefore := s.memberBytes(residentBytes)
	cpuBefore := s.memberCPU()
	lastCPU := allCPU() + limit
	begun := time.Now()
	for again := true; again; again = allCPU() < lastCPU && time.Since(begun) < repeatWallFactor*limit {
		s.tally.answer = call()
		s.tally.calls++
	}
	s.tally.wall += time.Since(begun)
	s.settle(pauseAfter)
	idleCPU := time.Duration(s.settings.idleLoads[s.contender] * float64(time.Since(begun)))
	s.tally.memberCPU += max(s.memberCPU()-cpuBefore-idleCPU, 0)
	if s.tally.commandCPU == 0 {
		s.tally.memoryBytes = max(s.tally.memoryBytes, s.memberBytes(peakBytes)-residentBefore)
	}
}

func (s *subject) memberCPU() time.Duration { return must(s.member.lifetimeCPU()) }

// memberBytes reads a size of the member's process. It returns 0 while the member is stopped.
func (s *subject) memberBytes(bytesOf func(pid int) (float64, error)) float64 {
	if isClosed(s.member.ended) {
		return 0
	}
	return must(bytesOf(s.member.process.Pid))
}

// settle pauses, and then waits until the member is idle. It looks closer than cluster.settle, because the
// background work of one call may take less than a millisecond.
func (s *subject) settle(pause time.Duration) {
	for end := time.Now().Add(settleLimit); !isClosed(s.member.ended) && time.Now().Before(end); pause = idleWindow {
		check(sleep(s.ctx, pause))
		before := s.memberCPU()
		check(sleep(s.ctx, idleWindow))
		if s.memberCPU()-before <= idleWindow/10 && !must(hasBusyThread(s.member.process.Pid)) {
			return
		}
	}
}

// measureIdleLoad returns the share of a core that a new member uses without calls, once its start is over.
func (s *subject) measureIdleLoad() float64 {
	check(sleep(s.ctx, time.Second))
	before, begun := s.memberCPU(), time.Now()
	check(sleep(s.ctx, 2*time.Second))
	return (s.memberCPU() - before).Seconds() / time.Since(begun).Seconds()
}

// runTool is runToolInto without the output.
func (s *subject) runTool(input string, words ...string) { s.runToolInto(nil, input, words...) }

// runUntimed runs a command of Setstone that prepares or checks a measurement.
func (s *subject) runUntimed(line string) {
	tally := s.tally
	s.runTool("", s.setstoneTool(line)...)
	s.tally = tally
}

// runToolInto runs a command against the member. It adds the command's CPU time and its peak of memory to the tally.
func (s *subject) runToolInto(output io.Writer, input string, words ...string) {
	var problems strings.Builder
	command := newCommand(words[0], words[1:]...)
	command.Env = []string{
		"ETCDCTL_ENDPOINTS=" + s.cluster.url(s.member.client), "ETCDCTL_COMMAND_TIMEOUT=1m", "ETCDCTL_DIAL_TIMEOUT=1m",
		"TMPDIR=" + s.cluster.folder,
	}
	command.Stdin, command.Stdout, command.Stderr = strings.NewReader(input), output, &problems
	check(command.Start())
	defer context.AfterFunc(s.ctx, func() { command.Process.Kill() })()
	ended := make(chan error)
	go func() { ended <- command.Wait() }()
	for {
		// The peak that the system reports after the end would include this program's. A command that has just
		// ended has no peak to read.
		peak, _ := peakBytes(command.Process.Pid)
		s.tally.memoryBytes = max(s.tally.memoryBytes, peak)
		select {
		case <-time.After(commandPollInterval):
		case err := <-ended:
			if err != nil {
				check(fmt.Errorf("%s %s: %w: %s", filepath.Base(words[0]), words[1], err, problems.String()))
			}
			s.tally.commandCPU += cpuTimeOfEnded(command.ProcessState)
			return
		}
	}
}
