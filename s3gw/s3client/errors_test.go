package s3client

import (
	"testing"

	"ashlar"
	"ashlar/s3gw/s3"
)

func TestAFullClusterDiffersFromABusyOne(t *testing.T) {
	for _, kind := range []ashlar.Kind{ashlar.Full, ashlar.Busy, ashlar.Unavailable} {
		sent := s3.Classify(&ashlar.Error{Kind: kind})
		err := &Error{Status: sent.Code.Status(), Code: sent.Code.String(), Message: sent.Message}
		if got := IsFull(err); got != (kind == ashlar.Full) {
			t.Errorf("%v: got %t", err, got)
		}
	}
}
