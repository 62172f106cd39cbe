//go:build integration

package simulation

import (
	"context"
	"crypto/md5"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery"
)

// lineWriter sees each line that a command prints.
type lineWriter func(line string)

func (w lineWriter) Write(line []byte) (int, error) {
	w(string(line))
	return len(line), nil
}

// lead runs `ashlar recover`, and calls reverting before each key that it changes.
func (h *histories) lead(ctx context.Context, run *recovery.Run, reverting func()) *recovery.Report {
	ctx, cancel := context.WithTimeout(ctx, commandMax)
	defer cancel()
	run.Place, run.Hosts, run.WorkDir, run.StartHosts = h.operator, h.operatorsHosts, h.dir, func() error { return nil }
	run.Backups, _ = filepath.Glob(h.dir + "/*.bak")
	run.Out = lineWriter(func(line string) {
		h.note("ashlar recover: %s", strings.TrimSpace(line))
		if strings.HasPrefix(line, "Reverting") {
			reverting()
		}
	})
	report, err := run.Lead(ctx)
	if err != nil {
		return run.Explain(err)
	}
	return report
}

// sumOf returns the MD5 of an object's content, or "" if there is no object.
func (h *histories) sumOf(key string) string {
	o, err := h.s3.HeadObject(h.ctx, bucket, key, "")
	if ashlar.Is(err, ashlar.NotFound) {
		return ""
	}
	content, err := h.s3.OpenObject(h.ctx, &o, 0, o.Bytes)
	if err != nil {
		return err.Error()
	}
	defer content.Close()
	data, _ := io.ReadAll(content) // a short read has another sum
	return fmt.Sprintf("%x", md5.Sum(data))
}

// All disks go back to before some overwrites. While the keys return to their kept content, the trash becomes
// due, clients overwrite and delete, the hosts lose power, and the command is killed.
func TestKeysReturnToKeptContent(t *testing.T) {
	for source, keys := range map[string]int{"trash": 105, "backup": 6} { // a data check names only 100
		t.Run(source, func(t *testing.T) {
			mirror := ashlar.Code{K: 1, M: 1}
			runHistories(t, Shape{Hosts: 3, Zones: 3, Disks: 1, Large: mirror, Small: mirror}, func(h *histories) {
				h.loseOverwrites(keys, source == "backup")
				h.revertAmongEvents(keys)
			})
		})
	}
}

// Two hosts of three are offline, so no shard has a leader. Each of the two advised steps must end that.
func TestAdviceEndsShardsWithoutALeader(t *testing.T) {
	copies := ashlar.Code{K: 1, M: 2}
	runHistories(t, Shape{Hosts: 3, Zones: 3, Disks: 1, Large: copies, Small: copies}, func(h *histories) {
		power := func(change int) {
			h.power(h.hosts[0], change)
			h.power(h.hosts[1], change)
			h.wait(20 * time.Second)
		}
		expect := func(run *recovery.Run, outcome recovery.Outcome, next string) {
			if report := h.lead(h.ctx, run, func() {}); report.Outcome != outcome || !strings.HasPrefix(report.Next, next) {
				h.t.Errorf("%s and %q, want %s and %q: %q", report.Outcome, report.Next, outcome, next, report.Problems)
			}
		}
		h.write("key", 2)
		power(1)
		expect(&recovery.Run{}, recovery.NeedsConsent, "start the offline hosts")
		power(-1)
		expect(&recovery.Run{}, recovery.Intact, "")
		power(1)
		expect(&recovery.Run{AcceptDataLoss: true}, recovery.Recovered, "start the offline hosts")
	})
}

func TestTheAuditLogHasTheOutcomeOfEachRevert(t *testing.T) {
	mirror := ashlar.Code{K: 1, M: 1}
	runHistories(t, Shape{Hosts: 3, Zones: 3, Disks: 1, Large: mirror, Small: mirror}, func(h *histories) {
		h.loseOverwrites(3, false)
		ctx, interrupt := context.WithCancel(h.ctx)
		defer interrupt()
		h.lead(ctx, &recovery.Run{AcceptDataLoss: true}, interrupt)
		h.lead(h.ctx, &recovery.Run{AcceptDataLoss: true}, func() {})
		byRequest := map[string][]string{}
		pending := meta.ScanRequest{Start: row.AuditKey(row.AuditPending, nil), End: row.AuditKey(row.AuditPending+1, nil)}
		for stored, err := range meta.Shard(h.rows, 0).Rows(h.ctx, pending) {
			must(err)
			var r audit.Record
			must(json.Unmarshal(stored.Value, &r))
			if r.Action == "cluster:RevertObjects" {
				byRequest[r.Request] = append(byRequest[r.Request], strings.TrimSpace(r.Result+" "+r.Details["Reverted"]))
			}
		}
		// The records of a run are sorted by their text, because they can have the same virtual time.
		var got []string
		for _, outcomes := range byRequest {
			slices.Sort(outcomes)
			got = append(got, strings.Join(outcomes, ", "))
		}
		slices.Sort(got)
		if want := []string{"Failed 0, Started", "OK 3, Started"}; !slices.Equal(got, want) {
			h.t.Errorf("the records of each request are %q, want %q", got, want)
		}
	})
}

func (h *histories) loseOverwrites(keys int, freed bool) {
	h.write("key", keys)
	h.wait(reportLag)
	if freed {
		file, err := os.Create(h.dir + "/daily.bak")
		must(err)
		defer file.Close()
		_, err = backup.Create(h.ctx, backup.Cluster{Maps: h.operator.Map, Dial: h.operatorsHosts.Shards}, file)
		must(err)
	}
	earlier, restore := maps.Clone(h.want), h.imageDevices(h.hosts)
	h.write("key", keys)
	if freed {
		must(trash.EndGrace(h.ctx, h.rows, 0, time.Now()))
	}
	h.wait(20 * time.Second)
	restore()
	h.want = earlier
	h.wait(20 * time.Second)
}

func (h *histories) revertAmongEvents(keys int) {
	for outcome, run := range map[recovery.Outcome]*recovery.Run{recovery.NeedsConsent: {}, recovery.Planned: {DryRun: true, AcceptDataLoss: true}} {
		report := h.lead(h.ctx, run, func() { h.t.Error("a key is changed") })
		if report.Outcome != outcome || len(report.Objects) != keys {
			h.t.Errorf("%s with %d objects, want %s with %d: %q", report.Outcome, len(report.Objects), outcome, keys, report.Problems)
		}
	}
	ctx, kill := context.WithCancel(h.ctx)
	defer kill()
	var crash sync.WaitGroup
	interfere := func() {
		must(trash.EndGrace(h.ctx, h.rows, 0, time.Now().Add(time.Hour)))
		h.write("key", 1)
		_, err := h.s3.DeleteObject(h.ctx, bucket, "key1", "", account, store.Conditions{})
		must(err)
		h.want["key1"] = ""
		h.wait(10 * time.Second)
	}
	begun := 0
	h.lead(ctx, &recovery.Run{AcceptDataLoss: true}, func() {
		begun++
		switch begun {
		case 1:
			interfere()
		case 4: // one key has returned, and others are left
			crash.Go(func() {
				time.Sleep(5 * time.Millisecond)
				h.power(h.hosts[0], 1)
				time.Sleep(time.Second)
				kill()
			})
		}
	})
	crash.Wait()
	h.wait(20 * time.Second)
	h.lead(h.ctx, &recovery.Run{AcceptDataLoss: true}, func() { h.t.Error("a key is changed while a host is offline") })
	h.power(h.hosts[0], -1)
	h.wait(20 * time.Second)
	if report := h.lead(h.ctx, &recovery.Run{AcceptDataLoss: true}, func() {}); report.Outcome != recovery.Recovered {
		h.t.Errorf("the last run ends as %s: %q", report.Outcome, report.Problems)
	}
	h.wait(45 * time.Second)
	if left, err := trash.HasBefore(h.ctx, h.rows, 0, time.Now()); left || err != nil {
		h.t.Errorf("the trash is not freed: %v", err)
	}
	for key, etag := range h.want {
		if got := h.sumOf(key); got != strings.Trim(etag, `"`) {
			h.t.Errorf("%s has %q, want %s", key, got, etag)
		}
	}
	if report := h.lead(h.ctx, &recovery.Run{}, func() {}); report.Outcome != recovery.Intact {
		h.t.Errorf("a further run ends as %s: %q", report.Outcome, report.Problems)
	}
}
