package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// Ordinal of the member that is far from the two others.
	farOrdinal = 2
	// Setstone hands over to a preferred zone after ten minutes.
	preferenceTimeout = 12 * time.Minute
)

func (b *benchmark) addLeaderRows(rows *rowList) {
	on := stage{keys: b.scaled(1000), valueBytes: smallValueBytes, roundTrip: 20 * time.Millisecond, oneFar: true}
	const work = "puts of one caller at each of two close members, a third 20 ms away; "
	rows.addMeasured("leader/far", leaderRow, on, b.measureLeader(false), work+"the far one leads")
	on.prefersNear = !b.quick
	rows.addMeasured("leader/preferred", leaderRow, on, b.measureLeader(true), work+"a close one leads")
}

// measureLeader makes the far member the leader, and measures puts there or after leadership has returned.
func (b *benchmark) measureLeader(returns bool) measurement {
	return func(ctx context.Context, s *store) (figures, error) {
		err := s.moveLeader(ctx, s.members[farOrdinal])
		switch {
		case err != nil:
		case s.prefersNear:
			err = await(ctx, preferenceTimeout, time.Second, s.checkNearLeader)
		case returns:
			err = s.moveLeader(ctx, s.members[0])
		}
		if err != nil {
			return figures{}, err
		}
		termBefore, err := s.awaitLeader(ctx)
		if err != nil {
			return figures{}, err
		}
		near := s.access
		near.Endpoints = []string{s.members[0].client, s.members[1].client}
		writers, err := connectCallers(ctx, near, 2, 2, puts(smallValueBytes)(s))
		if err != nil {
			return figures{}, err
		}
		defer writers.close()
		result, err := s.runPhase(ctx, phase{heavy: writers, duration: b.duration})
		termAfter, lost := s.awaitLeader(ctx)
		result[elections] = float64(termAfter - termBefore)
		return result, errors.Join(err, lost)
	}
}

func (c *cluster) checkNearLeader(ctx context.Context) error {
	_, err := c.findLeader(ctx)
	if err == nil && c.access.Endpoints[0] == c.members[farOrdinal].client {
		return errors.New("the far member still leads")
	}
	return err
}

// moveLeader returns when the member leads.
func (c *cluster) moveLeader(ctx context.Context, to *member) error {
	return await(ctx, stepTimeout, pollInterval, func(ctx context.Context) error {
		if _, err := c.findLeader(ctx); err != nil || c.access.Endpoints[0] == to.client {
			return err
		}
		status, err := c.admin.Status(ctx, to.client)
		if err != nil {
			return err
		}
		leader, err := c.access.connect(c.access.Endpoints[0])
		if err != nil {
			return err
		}
		defer leader.Close()
		return errors.Join(fmt.Errorf("member %s does not lead", to.name), errorOf(leader.MoveLeader(ctx, status.Header.MemberId)))
	})
}

// roundTripTo returns the delay of a connection that the relay of a member has accepted.
func (c *cluster) roundTripTo(ordinal int, caller net.Conn) *atomic.Int64 {
	if !c.oneFar || ordinal == farOrdinal || hasDialed(c.farPid.Load(), caller) {
		return &c.roundTrip
	}
	return new(atomic.Int64)
}

// hasDialed returns whether a process holds the other end of a connection. On loopback, the address does not tell.
func hasDialed(pid int64, accepted net.Conn) bool {
	const local, remote, inode = 1, 2, 9 // Columns of /proc/net/tcp.
	port := func(address net.Addr) string { return fmt.Sprintf(":%04X", address.(*net.TCPAddr).Port) }
	open := map[string]bool{}
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, descriptor := range descriptors {
		target, _ := os.Readlink(descriptor)
		open[target] = true
	}
	table, _ := os.ReadFile("/proc/net/tcp")
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) > inode && open["socket:["+fields[inode]+"]"] &&
			strings.HasSuffix(fields[local], port(accepted.RemoteAddr())) && strings.HasSuffix(fields[remote], port(accepted.LocalAddr())) {
			return true
		}
	}
	return false
}
