package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

type system string

const (
	etcdSystem     system = "etcd"
	setstoneSystem system = "setstone"
)

const (
	memberCount = 3
	// No row reaches these sizes of a store.
	quotaBytes, largeQuotaBytes = "8000000000", "64000000000"
	// Time for one poll of a member that may still be starting.
	probeTimeout = 2 * time.Second
	logTailBytes = 1500
)

type clusterConfig struct {
	system system
	binary string
	flags  []string
	// Whether Setstone runs as `setstone etcd`, with the command line of etcd.
	asEtcd bool
	// Folder in which the cluster creates its temporary one.
	parent string
	// Whether the client and peer ports have TLS.
	secure bool
	// Whether the client port, too, asks for a certificate.
	mutualTLS bool
	// Kind of the key in the members' certificate.
	certificateKey keyKind
	// Method with which the members sign JSON web tokens, or empty for simple tokens.
	tokenMethod tokenMethod
	// Whether the peers reach each other through relays.
	relayed bool
	// Delay of the relays from the start on, so that the members never meet each other nearer.
	distance time.Duration
	// Whether only one member is that far away, and whether Setstone prefers the zone of the others for its leader.
	oneFar, prefersNear bool
	// Whether the cluster has one member.
	alone bool
	// Whether the cluster holds the large store.
	large bool
}

type member struct {
	name string
	// Addresses. Other members dial peer, which is a relay's address if it differs from peerListen.
	client, metrics, peer, peerListen string
	// Folder of the cgroup in which the member starts, or empty.
	cgroup  string
	process *os.Process
	// Closed when the process has ended; exit then says how.
	ended chan struct{}
	exit  string
	// CPU time of the member's processes that have ended.
	endedCPU time.Duration
}

// cluster is three members on loopback, or one.
type cluster struct {
	clusterConfig
	folder  string
	members []*member
	relays  []net.Listener
	// Delay of the relays, in nanoseconds.
	roundTrip atomic.Int64
	access    access
	admin     *clientv3.Client
	// Nil without TLS.
	authority *authority
	// Process id of the far member, for the relays.
	farPid atomic.Int64
}

// startCluster returns a cluster that has a leader. The caller must close it.
func startCluster(ctx context.Context, config clusterConfig) (*cluster, error) {
	folder, err := os.MkdirTemp(config.parent, "setstone-in-use-")
	if err != nil {
		return nil, err
	}
	c := &cluster{clusterConfig: config, folder: folder}
	c.roundTrip.Store(int64(config.distance))
	err = c.chooseAddresses()
	if err == nil && c.secure {
		err = c.writeCertificates()
	}
	if err == nil && c.tokenMethod != "" {
		err = c.tokenMethod.writeKey(filepath.Join(folder, tokenKeyFile))
	}
	if err == nil {
		err = c.startAll(ctx)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *cluster) chooseAddresses() error {
	count := memberCount
	if c.alone {
		count = 1
	}
	for ordinal := range count {
		var listeners [4]net.Listener
		for index := range listeners {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			listeners[index] = listener
			if index == 3 && c.relayed {
				c.relays = append(c.relays, listener)
			} else {
				// Open until all ports are chosen, so that they differ.
				defer listener.Close()
			}
		}
		address := func(index int) string { return listeners[index].Addr().String() }
		m := &member{name: fmt.Sprint("m", ordinal), client: address(0), metrics: address(1), peerListen: address(2)}
		m.peer = m.peerListen
		if c.relayed {
			m.peer = address(3)
			go relayByCaller(listeners[3], m.peerListen, func(caller net.Conn) *atomic.Int64 { return c.roundTripTo(ordinal, caller) })
		}
		c.members = append(c.members, m)
		c.access.Endpoints = append(c.access.Endpoints, m.client)
	}
	return nil
}

func (c *cluster) url(address string) string {
	if c.secure {
		return "https://" + address
	}
	return "http://" + address
}

func (c *cluster) dataFolder(m *member) string { return filepath.Join(c.folder, m.name) }

// etcdIdentity returns the flags that etcd and `etcdutl snapshot restore` must agree on.
func (c *cluster) etcdIdentity(m *member) []string {
	var peers []string
	for _, other := range c.members {
		peers = append(peers, other.name+"="+c.url(other.peer))
	}
	return []string{"--name", m.name, "--initial-cluster", strings.Join(peers, ","), "--initial-advertise-peer-urls", c.url(m.peer)}
}

func (c *cluster) etcdFlags(m *member) []string {
	return append(c.etcdIdentity(m), "--listen-client-urls", c.url(m.client), "--advertise-client-urls", c.url(m.client),
		"--listen-peer-urls", c.url(m.peerListen), "--listen-metrics-urls", "http://"+m.metrics, "--log-level", "error")
}

func (c *cluster) commandLine(m *member) []string {
	var line []string
	switch {
	case c.system == etcdSystem:
		line = append([]string{c.binary}, c.etcdFlags(m)...)
	case c.asEtcd:
		line = append([]string{c.binary, "etcd"}, c.etcdFlags(m)...)
	default:
		var peers []string
		for _, other := range c.members {
			peers = append(peers, other.peer)
		}
		// Every cluster has the newest level ten minutes after its start.
		line = []string{c.binary, "serve", "--ordinal", strings.TrimPrefix(m.name, "m"), "--peers", strings.Join(peers, ","),
			"--listen-client", m.client, "--listen-peer", m.peerListen, "--listen-admin", m.metrics,
			"--level-delay", "0s", "--log", "warn"}
	}
	if c.prefersNear {
		zone := "near"
		if m == c.members[farOrdinal] {
			zone = "far"
		}
		line = append(line, "--zone", zone, "--preferred-leader-zones", "near")
	}
	quota := quotaBytes
	if c.large {
		quota = largeQuotaBytes
	}
	line = append(line, "--data-dir", c.dataFolder(m), "--quota-backend-bytes", quota)
	if c.secure {
		certificate, key := c.authority.files(memberName)
		line = append(line, "--cert-file", certificate, "--key-file", key, "--peer-cert-file", certificate,
			"--peer-key-file", key, "--peer-trusted-ca-file", c.access.Authority, "--peer-client-cert-auth")
	}
	if c.mutualTLS {
		line = append(line, "--trusted-ca-file", c.access.Authority, "--client-cert-auth")
	}
	if c.tokenMethod != "" {
		line = append(line, "--auth-token", fmt.Sprintf("jwt,sign-method=%s,priv-key=%s", c.tokenMethod, filepath.Join(c.folder, tokenKeyFile)))
	}
	return append(line, c.flags...)
}

// start starts the process of a member.
func (c *cluster) start(m *member, flags ...string) error {
	line := append(c.commandLine(m), flags...)
	if m.cgroup != "" {
		// The member must be in its cgroup before it reads a file or its limit.
		line = append([]string{"sh", "-c", `echo $$ > "$0/cgroup.procs" && exec "$@"`, m.cgroup}, line...)
	}
	log, err := os.Create(c.dataFolder(m) + ".log")
	if err != nil {
		return err
	}
	defer log.Close()
	command := newCommand(line[0], line[1:]...)
	command.Stdout, command.Stderr = log, log
	if err := command.Start(); err != nil {
		return err
	}
	if c.oneFar && m == c.members[farOrdinal] {
		c.farPid.Store(int64(command.Process.Pid))
	}
	ended := make(chan struct{})
	m.process, m.ended = command.Process, ended
	go func() {
		command.Wait()
		m.exit = command.ProcessState.String()
		m.endedCPU += cpuTimeOfEnded(command.ProcessState)
		close(ended)
	}()
	return nil
}

// newCommand returns a command whose process does not outlive this one.
func newCommand(program string, arguments ...string) *exec.Cmd {
	command := exec.Command(program, arguments...)
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return command
}

// runCommand runs a client command of Setstone's binary at the leader.
func (c *cluster) runCommand(ctx context.Context, arguments ...string) error {
	arguments = append(arguments, "--endpoints", c.access.Endpoints[0])
	if c.secure {
		arguments = append(arguments, "--cacert", c.access.Authority)
	}
	if c.mutualTLS {
		arguments = append(arguments, "--cert", c.access.Certificate, "--key", c.access.Key)
	}
	if output, err := exec.CommandContext(ctx, c.binary, arguments...).CombinedOutput(); err != nil {
		return fmt.Errorf("setstone %s: %w: %s", arguments[0], err, output)
	}
	return nil
}

// end signals the member and waits for its end. It kills a member that does not end in time.
func (m *member) end(signal syscall.Signal) {
	if m.process == nil {
		return
	}
	m.process.Signal(signal)
	select {
	case <-m.ended:
	case <-time.After(callTimeout):
		m.process.Kill()
		<-m.ended
	}
}

// checkRunning returns an error with the end of the log if a member has ended.
func (c *cluster) checkRunning() error {
	for _, m := range c.members {
		if isClosed(m.ended) {
			log, _ := os.ReadFile(c.dataFolder(m) + ".log")
			return fmt.Errorf("member %s has ended (%s): %s", m.name, m.exit, log[max(0, len(log)-logTailBytes):])
		}
	}
	return nil
}

// startAll starts the members, and waits until each serves a linearizable read.
func (c *cluster) startAll(ctx context.Context) error {
	for _, m := range c.members {
		if err := c.start(m); err != nil {
			return err
		}
	}
	for _, m := range c.members {
		if err := c.awaitServing(ctx, m); err != nil {
			return err
		}
	}
	return c.connectAdmin()
}

// awaitServing waits until a member serves a linearizable read, and fails as soon as its process ends.
func (c *cluster) awaitServing(ctx context.Context, m *member) error {
	limit := stepTimeout
	if c.large {
		limit = largeStepTimeout
	}
	err := await(ctx, limit, pollInterval, func(ctx context.Context) error {
		if isClosed(m.ended) {
			return nil
		}
		return c.probe(ctx, m)
	})
	if isClosed(m.ended) {
		return c.checkRunning()
	}
	if err != nil {
		return fmt.Errorf("member %s does not serve: %w", m.name, err)
	}
	return nil
}

// startAgain starts a member that has ended, and returns the seconds until it serves.
func (c *cluster) startAgain(ctx context.Context, m *member, flags ...string) (float64, error) {
	begun := time.Now()
	err := c.start(m, flags...)
	if err == nil {
		err = c.awaitServing(ctx, m)
	}
	return time.Since(begun).Seconds(), err
}

// probe makes a linearizable read on a new connection.
func (c *cluster) probe(ctx context.Context, m *member) error {
	// A gRPC client whose connection is refused tries again only after a second.
	connection, err := net.DialTimeout("tcp", m.client, probeTimeout)
	if err != nil {
		return err
	}
	connection.Close()
	client, err := c.access.connect(m.client)
	if err != nil {
		return err
	}
	defer client.Close()
	return within(ctx, probeTimeout, func(ctx context.Context) error { return errorOf(client.Get(ctx, "/ready")) })
}

func (c *cluster) connectAdmin() error {
	admin, err := c.access.connect(c.access.Endpoints...)
	if err != nil {
		return err
	}
	if c.admin != nil {
		c.admin.Close()
	}
	c.admin = admin
	return nil
}

// close ends the members, and removes their data.
func (c *cluster) close() {
	if c.admin != nil {
		c.admin.Close()
	}
	signal := syscall.SIGKILL
	// A member writes its profile for `packages/profile` only when it exits in order.
	if os.Getenv("LLVM_PROFILE_FILE") != "" {
		signal = syscall.SIGTERM
	}
	for _, m := range c.members {
		m.end(signal)
	}
	for _, listener := range c.relays {
		listener.Close()
	}
	if err := os.RemoveAll(c.folder); err != nil {
		logf("data is left: %v", err)
	}
}

// findLeader moves the leader to the front of the endpoints, and returns the highest term.
func (c *cluster) findLeader(ctx context.Context) (term uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var leaders, followers []string
	for _, m := range c.members {
		status, err := c.admin.Status(ctx, m.client)
		if err != nil {
			return 0, fmt.Errorf("status of member %s: %w", m.name, err)
		}
		term = max(term, status.RaftTerm)
		if status.Leader == status.Header.MemberId {
			leaders = append(leaders, m.client)
		} else {
			followers = append(followers, m.client)
		}
	}
	if len(leaders) != 1 {
		return 0, fmt.Errorf("%d members say that they lead", len(leaders))
	}
	c.access.Endpoints = append(leaders, followers...)
	return term, nil
}

// awaitLeader repeats findLeader until an election is over.
func (c *cluster) awaitLeader(ctx context.Context) (term uint64, err error) {
	err = await(ctx, stepTimeout, pollInterval, func(ctx context.Context) (err error) {
		term, err = c.findLeader(ctx)
		return err
	})
	return term, err
}

// mebibytes returns a size for each member. The function reads it in bytes from a process.
func (c *cluster) mebibytes(bytesOf func(pid int) (float64, error)) (sizes []float64, err error) {
	for _, m := range c.members {
		bytes, err := bytesOf(m.process.Pid)
		if err != nil {
			return nil, err
		}
		sizes = append(sizes, bytes/(1<<20))
	}
	return sizes, nil
}

// cpuTime returns the sum for all members.
func (c *cluster) cpuTime() (total time.Duration, err error) {
	for _, m := range c.members {
		used, err := cpuTime(m.process.Pid)
		if err != nil {
			return 0, err
		}
		total += used
	}
	return total, nil
}

// lifetimeCPU returns the CPU time of all processes that the member has had, also if none is running.
func (m *member) lifetimeCPU() (time.Duration, error) {
	if isClosed(m.ended) {
		return m.endedCPU, nil
	}
	used, err := cpuTime(m.process.Pid)
	return m.endedCPU + used, err
}

func (m *member) metric(ctx context.Context, name string) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.metrics+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	if err != nil {
		return 0, err
	}
	return sumOfMetric(string(page), name)
}

// metric returns the value at each member.
func (c *cluster) metric(ctx context.Context, name string) (values []float64, err error) {
	for _, m := range c.members {
		value, err := m.metric(ctx, name)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, nil
}
