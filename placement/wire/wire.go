// Package wire is what a placement member answers to other processes: the gRPC
// service, its messages, and the encoding of the map.
//
// The map has one encoding. The same bytes are stored in the quorum under one
// key, sent to the hosts and gateways that watch, and kept by them; so a map
// that was read anywhere can be compared with any other. Fields are only ever
// added to the messages: a member of an older version keeps what it knows.
//
// A watcher that says so is sent what changed since the map that it has: the parts of the
// encoding that differ, and the checksum of the whole. Change makes that, Apply uses it.
//
// Heartbeats are deltas. The first one of a connection lists every disk
// (full = true); later ones list the disks whose report changed. A scheduler
// that just took over has no memory of the disks and asks for a full list
// (need_full) in its answer.
//
// # Who speaks
//
// An Identity is a service's certificate. It makes and takes all connections between
// services, and Rules say which roles may make which call. Without one everything is in the
// clear. Package pki makes certificates; docs/tasks/security.md says how they are used.
//
// # Errors
//
// Errors travel as gRPC status codes; Status and Kind translate them to and
// from the kinds of package ashlar.
package wire

//go:generate sh -c "go build -o ./.bin/ google.golang.org/protobuf/cmd/protoc-gen-go google.golang.org/grpc/cmd/protoc-gen-go-grpc && PATH=./.bin:$PATH protoc --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative placement.proto alerts.proto; rm -rf ./.bin"

import (
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ashlar"
)

// MapBytesMax bounds a map, in the quorum and in a message; MessageBytesMax bounds
// a message with a map in it.
const (
	MapBytesMax     = 32 * ashlar.MiB
	MessageBytesMax = MapBytesMax + ashlar.MiB
)

// Ahead is how far the clock that a message was sent by is before now; 0 if it does not say.
func Ahead(clockUnixNanos int64, now time.Time) time.Duration {
	if clockUnixNanos == 0 {
		return 0
	}
	return time.Unix(0, clockUnixNanos).Sub(now)
}

// AliveEvery is the time between the signs of life on a watch. A watcher that
// hears nothing for three of them asks another member.
const AliveEvery = time.Second

var kindCodes = map[ashlar.Kind]codes.Code{
	ashlar.NotFound: codes.NotFound, ashlar.Exists: codes.AlreadyExists, ashlar.Corrupt: codes.DataLoss,
	ashlar.Stale: codes.Aborted, ashlar.Full: codes.ResourceExhausted, ashlar.Busy: codes.ResourceExhausted,
	ashlar.Unavailable: codes.Unavailable, ashlar.Denied: codes.PermissionDenied, ashlar.Invalid: codes.InvalidArgument,
	ashlar.Internal: codes.Internal,
}

// Status turns an error into one that gRPC sends with the code of its kind.
// It is nil for nil.
func Status(err error) error {
	if err == nil {
		return nil
	}
	return status.Error(kindCodes[ashlar.KindOf(err)], err.Error())
}

// Refuse is Status for words that are meant for people as they are.
func Refuse(kind ashlar.Kind, format string, args ...any) error {
	return status.Errorf(kindCodes[kind], format, args...)
}

// Kind is the inverse of Status on the caller's side. An expired deadline and
// a broken connection are Unavailable.
func Kind(err error) ashlar.Kind {
	var e *ashlar.Error
	if errors.As(err, &e) {
		return e.Kind
	}
	switch code := status.Code(err); code {
	case codes.ResourceExhausted: // which Full has too
		return ashlar.Busy
	case codes.DeadlineExceeded, codes.Canceled:
		return ashlar.Unavailable
	default:
		for kind, c := range kindCodes {
			if c == code {
				return kind
			}
		}
	}
	return ashlar.Internal
}
