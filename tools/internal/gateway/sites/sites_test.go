package sites

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/tools/signed"
)

func TestRemoveWarnsOfWhatTheStandbyLacks(t *testing.T) {
	const times = `"complete_up_to":"2026-03-02T09:14:05Z","now":"2026-03-02T09:14:35Z"`
	for name, s := range map[string]struct{ status, want string }{
		"being filled":   {`{"role":"primary"}`, "the standby is not complete"},
		"lagging":        {`{"role":"primary",` + times + `}`, "complete up to 2026-03-02 09:14:05 UTC, 30 s ago"},
		"at the standby": {`{"role":"standby",` + times + `}`, "may lack later writes"},
		"no status":      {"", "it is not known"},
	} {
		var left atomic.Bool
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			switch {
			case r.Method == http.MethodPost, left.Load():
				left.Store(true)
				io.WriteString(w, `{"role":"none"}`)
			case s.status == "":
				w.WriteHeader(http.StatusForbidden)
			default:
				io.WriteString(w, s.status)
			}
		}))
		t.Cleanup(gateway.Close)
		var notes strings.Builder
		client := &signed.Client{Endpoint: gateway.URL, Keys: signed.Keys{AccessKey: "key", SecretKey: "secret", Region: "us-east-1"}}
		c := &Command{Client: client, Out: io.Discard, Notes: &notes}
		if err := c.Remove(t.Context(), false); err != nil || !left.Load() || !strings.Contains(notes.String(), s.want) {
			t.Errorf("%s: %v, left: %v, and the notes are %q", name, err, left.Load(), &notes)
		}
	}
}
