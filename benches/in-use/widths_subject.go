package main

import (
	"context"
	"errors"
	"net/http"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Enough for the rows with the most callers to keep their connections.
const idleWebConnections = 1000

// subject is the single member of a contender, with the clients through which scripts call it.
type subject struct {
	*clientv3.Client
	settings  *widthsRun
	contender contender
	cluster   *cluster
	member    *member
	// Client of the JSON gateway and the HTTP endpoints, and its token if it has logged in.
	web      *http.Client
	webToken string
	// Revision at which every key had its first value.
	firstValuesAt int64
	// The same state as a value of --at, if the fixture has marked it.
	firstValuesMark string
	// Ends with the running script, and with it the script's streams.
	ctx   context.Context
	tally callTally
}

// startSubject returns a member that serves. The caller must close it.
func startSubject(ctx context.Context, settings *widthsRun, of contender, config clusterConfig) (*subject, error) {
	c, err := startCluster(ctx, config)
	if err != nil {
		return nil, err
	}
	secured, err := c.access.tlsConfig()
	if err != nil {
		c.close()
		return nil, err
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: secured, MaxIdleConnsPerHost: idleWebConnections}}
	return &subject{Client: c.admin, settings: settings, contender: of, cluster: c, member: c.members[0], web: web}, nil
}

func (s *subject) close() {
	s.web.CloseIdleConnections()
	s.cluster.close()
}

// perform runs a script with a deadline, and returns its failure.
func (s *subject) perform(ctx context.Context, run script, n int) error {
	if err := s.cluster.checkRunning(); err != nil {
		return err
	}
	limit := time.Duration(float64(stepTimeout)*max(s.settings.scale, 1)) + repeatWallFactor*s.settings.callsCPU
	err := within(ctx, limit, func(ctx context.Context) error {
		s.ctx = ctx
		return catch(func() { run(s, n) })
	})
	return errors.Join(err, s.cluster.checkRunning())
}

// stop closes the clients first, because a member waits for open connections.
func (s *subject) stop(signal syscall.Signal) {
	s.cluster.admin.Close()
	s.cluster.admin = nil
	s.web.CloseIdleConnections()
	s.member.end(signal)
}

// start returns when the stopped member serves again.
func (s *subject) start() {
	must(s.cluster.startAgain(s.ctx, s.member))
	s.reconnect()
}

// reconnect replaces the client by one with the cluster's current access.
func (s *subject) reconnect() {
	check(s.cluster.connectAdmin())
	s.Client = s.cluster.admin
}

// scriptFailure is the panic with which check leaves a script. It spares each call of each row a test of its error,
// and never gets past catch.
type scriptFailure struct{ err error }

// check ends the running script if there is an error.
func check(err error) {
	if err != nil {
		panic(scriptFailure{err})
	}
}

// must returns the answer of a call, or ends the running script.
func must[Answer any](answer Answer, err error) Answer {
	check(err)
	return answer
}

// catch returns the error with which check has ended work. Any other panic is a bug, and passes.
func catch(work func()) (err error) {
	defer func() {
		switch caught := recover().(type) {
		case nil:
		case scriptFailure:
			err = caught.err
		default:
			panic(caught)
		}
	}()
	work()
	return nil
}

// together passes 0 to n-1 to work on a number of goroutines, and returns n. A failure ends the running script.
func (s *subject) together(n, callers int, work func(i int)) int {
	check(forEachIndex(s.ctx, n, callers, func(i int) error { return catch(func() { work(i) }) }))
	return n
}
