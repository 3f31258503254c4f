package main

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func watchFixtures() []fixture {
	return []fixture{{unit: "watchers", small: 100, large: 10_000, fill: fillOnce, rows: []widthRow{
		{"watch-keys", growingJob, creatingAndCancelling(watchOwnKey, 1)},
		{"watch-prefixes", growingJob, creatingAndCancelling(watchOwnPrefix, 1)},
		{"watch-same-prefix", growingJob, creatingAndCancelling(watchSamePrefix, 1)},
		{"watch-keys-old", growingJob, creatingAndCancelling(watchOwnKey.fromFirstRevision(), 2)},
		{"watch-prefixes-old", growingJob, creatingAndCancelling(watchOwnPrefix.fromFirstRevision(), 2)},
		{"watch-streams", growingJob, openWatchStreams},
		{"watch-progress", fixedJob, besideWatchers(watchOwnKey, func(_ *subject, stream pb.Watch_WatchClient, _ int) int {
			progress := &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}
			check(stream.Send(&pb.WatchRequest{RequestUnion: progress}))
			return receiveResponses(stream, 1)
		})},
		{"watch-one-of-many", fixedJob, besideWatchers(watchOwnPrefix, func(s *subject, stream pb.Watch_WatchClient, _ int) int {
			s.put(filledKey(0), "1")
			return receiveEvents(stream, 1)
		})},
		{"watch-filtered", growingJob, besideWatchers(watchSamePrefix.withoutPuts(), func(s *subject, _ pb.Watch_WatchClient, _ int) int {
			return s.put(filledKey(0), "1")
		})},
		{"watch-prev", growingJob, besideWatchers(watchOwnKey.withPreviousValues(), func(s *subject, stream pb.Watch_WatchClient, n int) int {
			fillOnce(s, n)
			return receiveEvents(stream, n)
		})},
	}}}
}

// watcherKind returns the request for the i-th watcher.
type watcherKind func(i int) *pb.WatchCreateRequest

// watcherID leaves out 0, with which the member would choose the id.
func watcherID(i int) int64 { return int64(i + 1) }

var (
	watchOwnKey watcherKind = func(i int) *pb.WatchCreateRequest {
		return &pb.WatchCreateRequest{Key: []byte(filledKey(i)), WatchId: watcherID(i)}
	}
	watchOwnPrefix watcherKind = func(i int) *pb.WatchCreateRequest {
		return &pb.WatchCreateRequest{Key: []byte(filledKey(i)), RangeEnd: []byte(filledKey(i) + "~"), WatchId: watcherID(i)}
	}
	watchSamePrefix watcherKind = func(i int) *pb.WatchCreateRequest {
		return &pb.WatchCreateRequest{Key: []byte(filledPrefix), RangeEnd: []byte(filledEnd), WatchId: watcherID(i)}
	}
)

func (kind watcherKind) with(change func(*pb.WatchCreateRequest)) watcherKind {
	return func(i int) *pb.WatchCreateRequest {
		request := kind(i)
		change(request)
		return request
	}
}

func (kind watcherKind) fromFirstRevision() watcherKind {
	return kind.with(func(request *pb.WatchCreateRequest) { request.StartRevision = 1 })
}

func (kind watcherKind) withPreviousValues() watcherKind {
	return kind.with(func(request *pb.WatchCreateRequest) { request.PrevKv = true })
}

func (kind watcherKind) withoutPuts() watcherKind {
	return kind.with(func(request *pb.WatchCreateRequest) {
		request.Filters = append(request.Filters, pb.WatchCreateRequest_NOPUT)
	})
}

func (kind watcherKind) creation(i int) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: kind(i)}}
}

func watcherCancellation(i int) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: watcherID(i)}}}
}

// sendInBackground sends n requests while the caller receives. The caller learns of a broken stream by receiving.
func sendInBackground[Request any](send func(Request) error, n int, request func(i int) Request) {
	go func() {
		for i := range n {
			if send(request(i)) != nil {
				return
			}
		}
	}()
}

// createWatchers asks for n watchers on a new stream without waiting for each, which etcd's client cannot do.
func (s *subject) createWatchers(n int, kind watcherKind) pb.Watch_WatchClient {
	stream := must(pb.NewWatchClient(s.ActiveConnection()).Watch(s.ctx, anyAnswerSize))
	sendInBackground(stream.Send, n, kind.creation)
	return stream
}

// receiveResponses receives n responses, and returns n.
func receiveResponses[Response any](stream interface{ Recv() (Response, error) }, n int) int {
	for range n {
		must(stream.Recv())
	}
	return n
}

// receiveEvents receives until it has n events, and returns their number.
func receiveEvents(stream pb.Watch_WatchClient, n int) (events int) {
	for events < n {
		events += len(must(stream.Recv()).Events)
	}
	return events
}

// creatingAndCancelling creates n watchers, receives a number of responses for each, and cancels them.
func creatingAndCancelling(kind watcherKind, responsesEach int) script {
	return func(s *subject, n int) {
		s.timeReads(func() int {
			stream := s.createWatchers(n, kind)
			receiveResponses(stream, n*responsesEach)
			sendInBackground(stream.Send, n, watcherCancellation)
			receiveResponses(stream, n)
			check(stream.CloseSend())
			return n
		})
	}
}

// besideWatchers measures a call while n watchers exist.
func besideWatchers(kind watcherKind, call func(s *subject, stream pb.Watch_WatchClient, n int) int) script {
	return func(s *subject, n int) {
		stream := s.createWatchers(n, kind)
		receiveResponses(stream, n)
		s.timeWrites(func() int { return call(s, stream, n) })
	}
}

// openWatchStreams spreads n watchers over many streams, and closes those.
func openWatchStreams(s *subject, n int) {
	const watchersEach, callers = 10, 16
	s.timeReads(func() int {
		watching, cancel := context.WithCancel(s.ctx)
		defer cancel()
		return s.together(n/watchersEach, callers, func(i int) {
			stream := must(pb.NewWatchClient(s.ActiveConnection()).Watch(watching))
			for j := range watchersEach {
				check(stream.Send(watchOwnKey.creation(i*watchersEach + j)))
			}
			receiveResponses(stream, watchersEach)
		})
	})
}
