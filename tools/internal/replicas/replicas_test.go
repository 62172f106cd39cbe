package replicas

import (
	"strings"
	"testing"
)

func TestReplicationStatusCheck(t *testing.T) {
	for state, fails := range map[string]bool{"up to date": false, "sending": false, "disabled": false, "away": true, "failing": true} {
		for _, check := range []bool{false, true} {
			var out strings.Builder
			err := Report(&out, "photos", []byte(`[{"destination":"west/photos","state":"`+state+`"}]`), false, check)
			if (err != nil) != (fails && check) || !strings.Contains(out.String(), state) {
				t.Errorf("%s, check %v: %q, %v", state, check, out.String(), err)
			}
		}
	}
}
