package main

import (
	"bufio"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// No lease expires while its fixture is in use.
const longLeaseSeconds = 600

// leaseFixtures returns the rows of leases, and of the locks and elections that build on them.
func leaseFixtures() []fixture {
	return []fixture{
		{unit: "leases", small: 100, large: 10_000, fill: grantNumberedLeases, rows: []widthRow{
			{"lease-list", growingJob, func(s *subject, _ int) { s.timeReads(func() int { return len(must(s.Leases(s.ctx)).Leases) }) }},
			{"lease-ttl", fixedJob, reading(func(s *subject) { must(s.TimeToLive(s.ctx, 1)) })},
			{"lease-renew-once", fixedJob, reading(func(s *subject) { must(s.KeepAliveOnce(s.ctx, 1)) })},
			{"lease-renew-all", growingJob, renewNumberedLeases},
			{"lease-metrics", fixedJob, scraping("/metrics")},
			{"lease-grant-revoke", fixedJob, writing(func(s *subject) { must(s.Revoke(s.ctx, s.newLease())) })},
		}},
		{unit: "keys", small: 200, large: 20_000, rows: []widthRow{
			{"lease-ttl-keys", growingJob, func(s *subject, n int) {
				lease := s.newLeaseWithKeys(n)
				s.timeReads(func() int { return len(must(s.TimeToLive(s.ctx, lease, clientv3.WithAttachedKeys())).Keys) })
			}},
			{"lease-put", fixedJob, func(s *subject, n int) {
				lease, next := s.newLeaseWithKeys(n), ascending()
				s.timeWrites(func() int { return s.put(folderKey("/more/", next()), "1", clientv3.WithLease(lease)) })
			}},
			{"lease-revoke-keys", growingJob, func(s *subject, n int) {
				lease := s.newLeaseWithKeys(n)
				s.timeOnce(func() int { must(s.Revoke(s.ctx, lease)); return 0 })
			}},
		}},
		{unit: "owners", small: 2, large: 200, rows: []widthRow{
			{"election", growingJob, contending(leadByClient)},
			{"json-election", growingJob, contending(leadByGateway)},
			{"json-observe", growingJob, proclaimToObservers},
			{"json-lock", growingJob, contending(lockByGateway)},
		}},
	}
}

func (s *subject) newLease() clientv3.LeaseID { return must(s.Grant(s.ctx, longLeaseSeconds)).ID }

func (s *subject) newLeaseWithKeys(n int) clientv3.LeaseID {
	lease := s.newLease()
	s.putKeys("/leased/", n, keyValueBytes, clientv3.WithLease(lease))
	s.settle(etcdCommitPause)
	return lease
}

// grantNumberedLeases grants the leases 1 to n.
func grantNumberedLeases(s *subject, n int) {
	leases := pb.NewLeaseClient(s.ActiveConnection())
	s.together(n, 64, func(i int) {
		must(leases.LeaseGrant(s.ctx, &pb.LeaseGrantRequest{ID: int64(i + 1), TTL: longLeaseSeconds}))
	})
}

// renewNumberedLeases renews the leases 1 to n on one stream.
func renewNumberedLeases(s *subject, n int) {
	stream := must(pb.NewLeaseClient(s.ActiveConnection()).LeaseKeepAlive(s.ctx))
	s.timeReads(func() int {
		sendInBackground(stream.Send, n, func(i int) *pb.LeaseKeepAliveRequest { return &pb.LeaseKeepAliveRequest{ID: int64(i + 1)} })
		return receiveResponses(stream, n)
	})
}

// contending lets n owners at once take and release one lock or election.
func contending(turn func(s *subject, lease clientv3.LeaseID)) script {
	return func(s *subject, n int) {
		leases := listOf(n, func(int) clientv3.LeaseID { return s.newLease() })
		s.timeWrites(func() int { return s.together(n, n, func(i int) { turn(s, leases[i]) }) })
	}
}

func leadByClient(s *subject, lease clientv3.LeaseID) {
	session := must(concurrency.NewSession(s.Client, concurrency.WithLease(lease)))
	defer session.Orphan()
	election := concurrency.NewElection(session, "/election")
	check(election.Campaign(s.ctx, "first"))
	check(election.Proclaim(s.ctx, "second"))
	check(election.Resign(s.ctx))
}

// leaseAsJSON returns a string, because a number in JSON cannot hold every id.
func leaseAsJSON(lease clientv3.LeaseID) string { return fmt.Sprint(int64(lease)) }

func leadByGateway(s *subject, lease clientv3.LeaseID) {
	name := []byte("/served")
	leader := s.post("/v3/election/campaign", jsonObject{"name": name, "lease": leaseAsJSON(lease), "value": []byte("first")})["leader"]
	s.post("/v3/election/proclaim", jsonObject{"leader": leader, "value": []byte("second")})
	s.post("/v3/election/leader", jsonObject{"name": name})
	s.post("/v3/election/resign", jsonObject{"leader": leader})
}

func lockByGateway(s *subject, lease clientv3.LeaseID) {
	lock := s.post("/v3/lock/lock", jsonObject{"name": []byte("/lock"), "lease": leaseAsJSON(lease)})
	s.post("/v3/lock/unlock", jsonObject{"key": lock["key"]})
}

// proclaimToObservers measures a leader's new value until n observers have it.
func proclaimToObservers(s *subject, n int) {
	name := []byte("/observed")
	leader := s.post("/v3/election/campaign", jsonObject{"name": name, "lease": leaseAsJSON(s.newLease())})["leader"]
	observers := listOf(n, func(int) *bufio.Reader {
		return bufio.NewReader(s.open("/v3/election/observe", jsonObject{"name": name}))
	})
	receiveAtEach := func() (pairs int) {
		for _, observer := range observers {
			pairs += receivePairs(observer, 1)
		}
		return pairs
	}
	receiveAtEach()
	s.settle(etcdCommitPause)
	s.timeWrites(func() int {
		s.post("/v3/election/proclaim", jsonObject{"leader": leader, "value": []byte("next")})
		return receiveAtEach()
	})
}
