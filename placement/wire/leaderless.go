package wire

import (
	"errors"
	"slices"
	"strings"

	"google.golang.org/grpc/status"
)

// The causes for which a member cannot hand a call to the leader. An election ends them.
var (
	ErrNoLeader     = errors.New("there is no leader")
	ErrNotLeading   = errors.New("this member does not lead")
	ErrLeaderSilent = errors.New("the leader does not respond")
)

// IsLeaderless reports whether a member has failed a call for one of them. Only their text crosses the wire.
func IsLeaderless(err error) bool {
	said := status.Convert(err).Message()
	return slices.ContainsFunc([]error{ErrNoLeader, ErrNotLeading, ErrLeaderSilent}, func(cause error) bool {
		return strings.HasSuffix(said, cause.Error())
	})
}
