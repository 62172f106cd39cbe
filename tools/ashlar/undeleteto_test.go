package main

import (
	"encoding/json"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/store"
	"ashlar/tools/feed"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/signed"
	"ashlar/tools/undelete"
)

func TestUndeleteTo(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)}
	backend := store.New(metatest.NewModel(), nil, func() *topology.Map { return m }, store.Options{}) // empty objects have no stripes
	defer backend.Close()
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "undelete", SecretKey: "undelete-secret"}, nil)
	must(err)
	server := httptest.NewServer(s3gw.New(s3gw.Options{Backend: backend, Credentials: accounts}).Handler())
	defer server.Close()
	client := &signed.Client{Endpoint: server.URL, Keys: signed.Keys{AccessKey: "undelete", SecretKey: "undelete-secret", Region: "us-east-1"}}
	send := func(method, key string, query url.Values) string {
		resp, err := client.Send(t.Context(), signed.Call{Method: method, Bucket: "photos", Key: key, Query: query})
		must(err)
		must(resp.Body.Close())
		return resp.Header.Get("X-Amz-Version-Id")
	}
	send("PUT", "", nil)
	must(backend.SetVersioning(t.Context(), "photos", store.VersioningEnabled))
	must(feed.Start(t.Context(), client, "photos", time.Hour, 1000))
	send("PUT", "a/\x1b[2J", nil)
	purged := send("PUT", "b", nil)
	to := " --to " + time.Now().Format(time.RFC3339Nano)
	send("DELETE", "a/\x1b[2J", nil)
	send("DELETE", "b", url.Values{"versionId": {purged}})

	run := func(args string, code int, says string) string {
		t.Helper()
		out, got := ashlarRun(t, strings.Fields(args+" --access-key undelete --secret-key undelete-secret --endpoint "+server.URL)...)
		if got != code || !strings.Contains(out, says) {
			t.Errorf("%s: exit code %d, want %d; printed %q, want %q in it", args, got, code, out, says)
		}
		return out
	}
	const command = "undelete photos"
	run(command+to+" --since 1h", exit.Usage, "leave out --since")
	run(command+to+" --until 1h", exit.Usage, "--until is before --to")
	run(command+to+" --into s3://photos", exit.Usage, "the bucket itself")
	run(command+to+" --into other/path", exit.Usage, "without a path")
	run(command+" --since 1h --into other", exit.Usage, "need --to")
	run(command+to+" --keep-unproven --accept-unproven-deletes", exit.Usage, "contradict")
	run(command+" --to noon", exit.Usage, "want how long ago")
	run(command+" --to 9999-01-01", exit.Rejected, "in the future")
	run(command+" --to 1h --dry-run", exit.Degraded, "UNPROVEN: the change feed of bucket photos does not reach back")
	run(command+to+" --dry-run", exit.Failed, `impossible "b": version `+purged+" was removed")
	run(command+to+" --dry-run --prefix a/", 0, `would be restored "a/\x1b[2J"`)
	send("PUT", "new", nil)
	run(command+" --to 1h", exit.Rejected, "bucket photos was created only at")
	run(command+" --to 1h --keep-unproven", exit.Degraded, `skipped "new"`)
	run(command+" --to 1h --accept-younger-bucket --keep-unproven", exit.Degraded, `skipped "new"`)
	run(command+" --to 1h --accept-unproven-deletes", exit.Rejected, "continue with --accept-younger-bucket")
	run(command+" --to 1h --accept-unproven-deletes --accept-younger-bucket --dry-run", exit.Degraded, "Warning: the plan hides 1 object")
	if testing.Short() {
		return
	}

	lines := strings.Split(strings.TrimSpace(run(command+to+" --prefix a/ --json", 0, `"type":"restored"`)), "\n")
	var end restoreReport
	must(json.Unmarshal([]byte(lines[len(lines)-1]), &end))
	if end.Type != "end" || !end.Proven || strings.Contains(end.Continue+end.Undo, "undelete-secret") {
		t.Errorf("the last line is %+v", end)
	}
	run(strings.TrimPrefix(end.Continue, "ashlar "), 0, "0 restored, 0 deleted, 1 unchanged")
	run(strings.TrimPrefix(end.Undo, "ashlar ")+" --dry-run", 0, "0 restored, 1 deleted")
}

func TestUndoNeedsNoFeed(t *testing.T) {
	for into, unproven := range map[string]string{"": "there is no feed", "other": ""} {
		o := undeleteFlags{into: into}
		r := o.report(&cobra.Command{}, "end", undelete.Summary{Began: time.Now(), Unproven: unproven})
		if !strings.Contains(r.Undo, "--accept-unproven-deletes") || strings.Contains(r.Continue, "--accept-unproven-deletes") {
			t.Errorf("the commands are %q and %q", r.Undo, r.Continue)
		}
	}
}

func TestDryRunAdvisesADryRun(t *testing.T) {
	var o undeleteFlags
	o.DryRun = true
	if line := o.commandLine(&cobra.Command{}, "photos", "", time.Now(), time.Time{}); !strings.HasSuffix(line, " --dry-run") {
		t.Errorf("the advice is %q", line)
	}
}
