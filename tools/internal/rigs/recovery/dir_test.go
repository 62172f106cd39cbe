//go:build integration

package recovery

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store/row"
	"ashlar/tools/dev"
	"ashlar/tools/inspect"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

var objects = flag.Int("recover.objects", 2000, "the number of objects that TestManyObjects recovers")

// destroyed leaves the disks of a cluster of one host.
func destroyed(t *testing.T, cfg dev.Config) (*history, []string) {
	cluster := clustertest.StartOne(t, cfg)
	c := clustertest.S3Client(t, cluster.S3(), cfg)
	prepare(t, cluster, c)
	h := fill(t, c)
	cluster.Close()
	eraseState(t, cfg.Dir)
	disks, err := dev.DisksOf(cfg.Dir)
	must(t, err)
	return h, disks
}

func TestKilledTenTimes(t *testing.T) {
	cfg := config(t, 1, 1, 6)
	h, _ := destroyed(t, cfg)
	for _, kill := range []struct {
		after string
		wait  time.Duration
	}{
		{"Reading the disks", 0}, {"Verifying", 0}, {"keyring opens", 0}, {"keyring opens", 100 * time.Millisecond},
		{"quorum has", 0}, {"quorum has", 50 * time.Millisecond}, {"quorum has", 200 * time.Millisecond}, {"quorum has", 600 * time.Millisecond},
		{"metadata is back", 0}, {"metadata is back", 20 * time.Millisecond},
	} {
		p := start(t, "recover", "--dir", cfg.Dir)
		if !p.prints(t, kill.after) {
			p.ends(t, 0) // an earlier run got further than expected
		}
		time.Sleep(kill.wait)
		p.stop(syscall.SIGKILL)
	}
	start(t, "recover", "--dir", cfg.Dir).ends(t, 0, "RECOVERED\n", "nothing that was acknowledged", "no row names: 0 stripes")
	h.check(t, clustertest.S3Client(t, clustertest.StartOne(t, cfg).S3(), cfg), time.Now())
}

func modified(t *testing.T, paths []string) map[string]time.Time {
	all := map[string]time.Time{}
	for _, path := range paths {
		info, err := os.Stat(path)
		must(t, err)
		all[path] = info.ModTime()
	}
	return all
}

// damageCheckpoints flips a bit in every piece of the checkpoints of shard 2.
func damageCheckpoints(t *testing.T, disks []string) { damageJournalOf(t, 2, "checkpoint", disks) }

// damageJournalOf damages those stripes of a shard's journal whose key has a word.
func damageJournalOf(t *testing.T, shard int, word string, disks []string) {
	for _, path := range disks {
		found, err := inspect.Select(t.Context(), path, func(id [16]byte) bool { return ashlar.StripeID(id).IsJournal() })
		must(t, err)
		found.Close()
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		must(t, err)
		info, err := f.Stat()
		must(t, err)
		area, from, err := inspect.DataArea(f, info.Size())
		must(t, err)
		log, err := inspect.OpenLog(area, area.Size())
		must(t, err)
		for _, r := range found.Records {
			if !strings.HasPrefix(r.Key, fmt.Sprintf("shard-%d/", shard)) || !strings.Contains(r.Key, word) {
				continue
			}
			at, b := from+65536+int64(r.Segment)*log.SegmentBytes+int64(r.Offset)+112+int64(len(r.Key))+16, []byte{0}
			_, err = f.ReadAt(b, at)
			must(t, err)
			_, err = f.WriteAt([]byte{b[0] ^ 1}, at)
			must(t, err)
		}
		must(t, f.Close())
	}
}

func TestWrongInputChangesNothing(t *testing.T) {
	cfg := config(t, 1, 1, 6)
	other := cfg
	other.Dir = filepath.Join(t.TempDir(), "other")
	clustertest.StartOne(t, other).Close()
	h, disks := destroyed(t, cfg)
	foreign, err := dev.DisksOf(other.Dir)
	must(t, err)
	must(t, os.Rename(foreign[0], disks[1]))
	unchanged := func(code int, text string, args ...string) *process {
		t.Helper()
		before := modified(t, disks)
		p := start(t, append([]string{"recover", "--dir", cfg.Dir}, args...)...).ends(t, code, text, "of another cluster")
		if _, err := os.Stat(filepath.Join(cfg.Dir, "placement")); err == nil || !maps.Equal(before, modified(t, disks)) {
			t.Errorf("%v has written to a disk or started the quorum", args)
		}
		return p
	}
	unchanged(3, `has a different key under the name "dev"`, "--keyring", etc(other, "keyring"))
	if plan := unchanged(0, "Dry run", "--dry-run", "--json").report(t); plan.Outcome != "planned" || len(plan.Shards) == 0 {
		t.Errorf("the dry run reports %+v", plan)
	}
	damageCheckpoints(t, disks[2:3])
	unchanged(0, "Dry run", "--dry-run")
	damageCheckpoints(t, disks[2:3]) // intact again
	damageCheckpoints(t, disks)
	unchanged(3, "shard 2 has no usable checkpoint")
	damageCheckpoints(t, disks)

	before := modified(t, disks[1:2])
	start(t, "recover", "--dir", cfg.Dir).ends(t, 0, "1 missing: a1/d02", "RECOVERED\n")
	if !maps.Equal(before, modified(t, disks[1:2])) {
		t.Error("the disk of the other cluster was changed")
	}
	h.check(t, clustertest.S3Client(t, clustertest.StartOne(t, cfg).S3(), cfg), time.Now())
}

func TestEachLossNeedsItsOwnConsent(t *testing.T) {
	cfg := config(t, 1, 1, 6)
	h, disks := destroyed(t, cfg)
	wrong := filepath.Join(t.TempDir(), "keyring")
	text, err := keyring.Append(nil, keyring.KindS3, "another")
	must(t, errors.Join(err, os.WriteFile(wrong, text, 0o600)))
	run := func(args ...string) *process {
		return start(t, append([]string{"recover", "--dir", cfg.Dir, "--keyring", wrong}, args...)...)
	}
	run("--cluster-id", "z").ends(t, 1, "no disk belongs to a cluster")
	rename := func(paths []string, from, to string) {
		for _, path := range paths {
			must(t, os.Rename(path+from, path+to))
		}
	}
	missing := disks[:3]
	rename(missing, "", ".away")
	dry := run("--dry-run")
	if !dry.prints(t, "Verifying") { // those had all three copies of the map
		dry.ends(t, 1, "hold no cluster map")
		rename(missing, ".away", "")
		missing = disks[3:]
		rename(missing, "", ".away")
		dry = run("--dry-run")
	}
	if out := dry.ends(t, 3, "lack more disks than their erasure code tolerates").output(); strings.Contains(out, "nothing that was acknowledged") {
		t.Error("a journal is called complete although more than m disks are missing")
	}
	rename(missing, ".away", "")
	// The shard with the most rows holds objects. Shard 0 has the bucket.
	lostShard, most := 0, 0
	for _, m := range regexp.MustCompile(`(?m)^([1-9]) +journal +(\d+)`).FindAllStringSubmatch(run("--dry-run", "--accept-missing-keys").ends(t, 0).output(), -1) {
		if rows, _ := strconv.Atoi(m[2]); rows > most {
			lostShard, most = int(m[1][0]-'0'), rows
		}
	}
	damageJournalOf(t, lostShard, "checkpoint", disks)
	run("--accept-missing-keys").ends(t, 3, "has no usable checkpoint, and would have only the rows")
	damageJournalOf(t, lostShard, "changes", disks)
	run("--accept-missing-keys").ends(t, 3, "has no usable checkpoint")
	run("--accept-data-loss").ends(t, 3, `has no key "dev"`)
	report := run("--accept-data-loss", "--accept-missing-keys", "--json").ends(t, 0).report(t)
	for _, sh := range report.Shards {
		if lost := int(sh.Shard) == lostShard; lost == sh.Exact || lost && sh.Rows > 0 || len(report.Mended) != 1 {
			t.Errorf("%+v, buckets mended: %q", sh, report.Mended)
		}
	}
	// With the right keyring, what the other shards have is readable, and every object key is writable.
	c := clustertest.S3Client(t, clustertest.StartOne(t, cfg).S3(), cfg)
	if lost := h.check(t, c, time.Time{}); len(lost) == len(h.versions) {
		t.Errorf("all %d versions are lost", len(lost))
	}
	for i := range 24 {
		out, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: bucket, Key: new(fmt.Sprint("new-", i))})
		must(t, err)
		if out.VersionId == nil {
			t.Errorf("new-%d has no version", i)
		}
	}
}

// TestManyObjects copies the rows of empty objects: it measures the metadata, not the indexing of pieces.
func TestManyObjects(t *testing.T) {
	const templates, batch = 20, 1000
	cfg := config(t, 1, 1, 6)
	cfg.DefaultEncryption = "none"
	p := clustertest.StartMany(t, cfg)
	c := clustertest.S3Client(t, p.S3(), cfg)
	clustertest.MakeBucket(t, c)
	for i := range templates {
		_, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: bucket, Key: new(fmt.Sprintf("photos/%02d/########.jpg", i))})
		must(t, err)
	}
	cluster, end, err := operate.Dial(t.Context(), p.Members())
	must(t, err)
	for shard := range ashlar.ShardID(len(p.Map().Shards)) {
		page, err := cluster.Meta.Scan(t.Context(), shard, meta.ScanRequest{Start: []byte{row.KindObject}, End: []byte{row.KindObject + 1}})
		must(t, err)
		for _, r := range page.Rows {
			for n := 0; n < *objects/templates; {
				txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
				for ; n < *objects/templates && len(txn.Puts) < batch; n++ {
					txn.Puts = append(txn.Puts, meta.Put{Key: []byte(strings.Replace(string(r.Key), "########", fmt.Sprintf("%08d", n), 1)), Value: r.Value})
				}
				must(t, cluster.Meta.Commit(t.Context(), shard, txn))
			}
		}
	}
	end()
	crash(p)
	eraseState(t, cfg.Dir)
	began := time.Now()
	run := start(t, "recover", "--json", "--dir", cfg.Dir).ends(t, 0)
	usage, rows := run.cmd.ProcessState.SysUsage().(*syscall.Rusage), 0
	for _, sh := range run.report(t).Shards {
		rows += int(sh.Rows)
	}
	t.Logf("%d objects, %d rows: %v, %v of CPU, at most %d MiB", *objects, rows, time.Since(began).Round(time.Millisecond),
		run.cmd.ProcessState.UserTime()+run.cmd.ProcessState.SystemTime(), usage.Maxrss/1024)
	if rows < *objects || rows > *objects+200 {
		t.Errorf("%d rows for %d objects", rows, *objects)
	}
}
