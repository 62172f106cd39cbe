package auditing

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"

	"ashlar/s3gw/audit"
	"ashlar/tools/internal/cli/ui"
)

const lineBytesMax = 1 << 20

// copyReader checks the lines of a copy, and notes the objects with requests that they name.
type copyReader struct {
	*Report
	batches map[string]audit.Batch // by key
	// withRequests lets object requests follow the record of their batch, as `ashlar audit` prints them.
	withRequests bool
	// bucket is the audit bucket as of the last record. configured says that a change of the settings named it.
	bucket     string
	configured bool
}

func (c *copyReader) read(in io.Reader) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, lineBytesMax)
	for requestsLeft := 0; lines.Scan(); {
		var r audit.Record
		_ = json.Unmarshal(lines.Bytes(), &r) // AddRecord reports a line that is no record
		if r.Seq == 0 && r.Action != "" && c.withRequests && requestsLeft > 0 {
			requestsLeft--
			continue
		}
		c.AddRecord(lines.Bytes())
		requestsLeft = 0
		switch {
		case r.Batch != nil:
			requestsLeft = r.Batch.Records
			if _, named := c.batches[r.Batch.Key]; !named { // anybody can append a record, so none overrules an earlier one
				c.batches[r.Batch.Key] = *r.Batch
			}
			if !c.configured {
				c.bucket = r.Batch.Bucket
			}
		case r.Action == "ashlar:SetAuditSettings" && r.Result == audit.OK && r.Details["bucket"] != "":
			c.bucket, c.configured = r.Details["bucket"], true
		}
	}
	return lines.Err()
}

func (r *Report) leaveOut(format string, args ...any) {
	r.NotChecked = append(r.NotChecked, fmt.Sprintf(format, args...))
}

// finishCopy notes what no copy can show by itself.
func (r *Report) finishCopy() {
	if r.First > 1 {
		r.leaveOut("records before %d, which the copy lacks: they may have expired, or be in an earlier audit bucket", r.First)
	}
	r.leaveOut("whether the log continues after record %d: to find a truncated copy, pass a later head to --head", r.Head.Seq)
	r.Intact = r.Finish()
}

// File verifies a copy of the chain. Object requests among its lines are passed over, because their
// hash is that of a compressed object.
func (r *Report) File(in io.Reader) error {
	c := &copyReader{Report: r, batches: map[string]audit.Batch{}, withRequests: true}
	if err := c.read(in); err != nil {
		return err
	}
	if r.Records == 0 {
		return errors.New("the input has no records: want the output of `ashlar audit --json`, or the decompressed objects below log/")
	}
	if r.Requests > 0 {
		r.leaveOut("%s: to check them, name a directory with a copy of the audit bucket", ui.Count(int(r.Requests), "object request"))
	}
	r.Requests = 0
	r.finishCopy()
	return nil
}

// Directory verifies a copy of the audit bucket: the chain below log/, the heads in the names of its
// objects, and the object requests. It reports every file that it could not check.
func (r *Report) Directory(dir fs.FS) error {
	var chain []string
	others := map[string]bool{}
	err := fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		if link, ok := audit.LinkOfKey(name); ok {
			chain = append(chain, name) // in order, because the numbers are padded
			r.Expect(link)
		} else {
			others[name] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(chain) == 0 {
		return errors.New("the directory has no records below log/: want a copy of the entire audit bucket")
	}
	c := &copyReader{Report: r, batches: map[string]audit.Batch{}}
	for _, name := range chain {
		content, err := fs.ReadFile(dir, name)
		if err != nil {
			return err
		}
		before := r.Head.Seq
		lines, err := gzip.NewReader(bytes.NewReader(content))
		if err == nil {
			err = c.read(lines)
		}
		if err != nil {
			r.Problemf("the file %s is damaged: %v", name, err)
		}
		if link, _ := audit.LinkOfKey(name); r.Head.Seq > max(before, link.Seq) {
			r.Problemf("the file %s was changed: it has records after %d", name, link.Seq)
		}
	}
	if err := c.checkBatches(dir, others); err != nil {
		return err
	}
	if len(others) > 0 {
		r.leaveOut("%s that no record names, such as %q: the newest object requests get their record about a minute later",
			ui.Count(len(others), "file"), slices.Min(slices.Collect(maps.Keys(others))))
	}
	r.finishCopy()
	return nil
}

// checkBatches compares the objects with requests to their hashes, and removes them from files.
func (c *copyReader) checkBatches(dir fs.FS, files map[string]bool) error {
	expired, elsewhere := 0, map[string]int{}
	copied := map[string]bool{c.bucket: true} // the buckets of which no file may be missing
	for key, b := range c.batches {
		if files[key] {
			copied[b.Bucket] = true
		}
	}
	c.Requests = 0
	for _, key := range slices.Sorted(maps.Keys(c.batches)) {
		switch b := c.batches[key]; {
		case files[key]:
			delete(files, key)
			content, err := fs.ReadFile(dir, key)
			if err != nil {
				return err
			}
			c.Requests += int64(b.Records)
			if fmt.Sprintf("%x", sha256.Sum256(content)) != b.SHA256 {
				c.Problemf("the file %q was changed: it does not match its hash", key)
			}
		case !copied[b.Bucket]:
			elsewhere[b.Bucket] += b.Records
		case time.Now().After(b.LockedUntil):
			expired += b.Records
		default:
			c.Problemf("the file %q is missing, with %s", key, ui.Count(b.Records, "object request"))
		}
	}
	if expired > 0 {
		c.leaveOut("%s that the copy lacks: the lock has ended, so a lifecycle rule may have deleted them", ui.Count(expired, "object request"))
	}
	for _, bucket := range slices.Sorted(maps.Keys(elsewhere)) {
		c.leaveOut("%s in the audit bucket %q: copy that into the same directory", ui.Count(elsewhere[bucket], "object request"), bucket)
	}
	return nil
}
