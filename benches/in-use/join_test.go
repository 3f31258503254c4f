package main

import (
	"context"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// refusingLeader answers its first additions as etcd does for the ID of a removed member.
type refusingLeader struct {
	clientv3.Cluster
	refusals int
	added    []string
}

func (l *refusingLeader) MemberAdd(_ context.Context, urls []string) (*clientv3.MemberAddResponse, error) {
	if l.refusals > 0 {
		l.refusals--
		return nil, rpctypes.ErrMemberNotFound
	}
	l.added = append(l.added, urls...)
	return &clientv3.MemberAddResponse{}, nil
}

func TestAMemberOfEtcdCanBeReplacedTwiceInOneSecond(t *testing.T) {
	const url = "http://127.0.0.1:2380"
	leader := &refusingLeader{refusals: 2}
	if err := addAgain(t.Context(), leader, url); err != nil || !slices.Equal(leader.added, []string{url}) {
		t.Fatalf("added %v, with the error %v", leader.added, err)
	}
}
