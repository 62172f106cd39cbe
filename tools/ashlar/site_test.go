package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ashlar/s3gw/replication"
	"ashlar/tools/internal/cli/exit"
)

func TestSiteCommands(t *testing.T) {
	// The gateway names the delay that it was sent as its peer. It was promoted with --deletions apply.
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch query := r.URL.Query(); {
		case query.Has(replication.SiteReportSubresource):
			w.Header().Set("Content-Type", "application/x-ndjson")
			io.WriteString(w, "{}\n{\"compared\":1}\n{\"compared\":2,\"end\":true}\n")
		case query.Get("deletions") == replication.DeletionsKeep:
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, "<Error><Code>InvalidRequest</Code><Message>destroyed</Message></Error>")
		default:
			w.Header().Set("Content-Type", "application/json")
			io.WriteString(w, `{"role":"primary","peer":"[`+query.Get("keep-deleted")+`]"}`)
		}
	}))
	defer server.Close()
	for _, c := range []struct {
		args, says string
		code       int
	}{
		{"add west", "[] is the standby", 0},
		{"add west --keep-deleted 1h", "[1h0m0s] is the standby", 0},
		{"verify --json --repair", `{"compared":2,"end":true}`, 0},
		{"deletions", "keeps 0 deleted versions", 0},
		{"deletions --apply", "--accept-data-loss", exit.Rejected},
		{"deletions --apply --before 2d --accept-data-loss", "Destroyed 0 versions", 0},
		{"promote --deletions keep --bucket photos", "destroys the others", exit.Rejected},
		{"promote", "primary already", 0},
		{"promote --deletions keep", "destroyed", exit.Rejected},
	} {
		out, code := ashlarRun(t, strings.Fields("site "+c.args+" --access-key root --secret-key root-secret --endpoint "+server.URL)...)
		if code != c.code || !strings.Contains(out, c.says) || strings.Count(strings.TrimSpace(out), "\n") > 0 {
			t.Errorf("%s: exit code %d, printed %q; want %d and one line with %q", c.args, code, out, c.code, c.says)
		}
	}
}
