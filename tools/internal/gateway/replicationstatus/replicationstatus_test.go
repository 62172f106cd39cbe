package replicationstatus

import (
	"errors"
	"io"
	"strings"
	"testing"
)

func TestReplicationStatusCheck(t *testing.T) {
	for state, fails := range map[string]bool{"up to date": false, "sending": false, "disabled": false, "away": true, "failing": true, "incomplete": true, "unknown": true} {
		for _, check := range []bool{false, true} {
			var out strings.Builder
			err := Report(&out, "photos", []byte(`[{"destination":"west/photos","state":"`+state+`"}]`), false, check)
			if (err != nil) != (fails && check) || !strings.Contains(out.String(), state) {
				t.Errorf("%s, check %v: %q, %v", state, check, out.String(), err)
			}
		}
	}
}

func TestIncompleteHidesNoOtherState(t *testing.T) {
	for line, only := range map[string]bool{
		`[{"state": "incomplete"}, {"state": "sending"}]`: true,
		`[{"state": "incomplete"}, {"state": "away"}]`:    false,
	} {
		if err := Report(io.Discard, "photos", []byte(line), false, true); err == nil || errors.Is(err, ErrIncomplete) != only {
			t.Errorf("%s: %v", line, err)
		}
	}
}
