package console

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// deletesPerStep is the limit of DeleteObjects. The browser posts a form for each step, so no
// request runs for long, and closing the page stops the deletion.
const deletesPerStep = 1000

// deletion is the progress that the form carries from step to step.
type deletion struct {
	deleted, kept int
	// why names the first object that was kept.
	why string
}

func (d *deletion) note(key string, err error) {
	if err == nil || hasCode(err, s3.NoSuchKey) { // a repeated step finds it gone
		d.deleted++
		return
	}
	if hasCode(err, s3.PreconditionFailed) {
		err = errNewer
	}
	d.kept, d.why = d.kept+1, cmp.Or(d.why, fmt.Sprintf("%q: %v", key, err))
}

var errNewer = conflict("It was written after you made the selection.")

func (v *visit) deleteSelection() error {
	s, err := v.selection()
	if err != nil {
		return err
	}
	if !v.r.PostForm.Has("until") {
		return v.confirmDeletion(s)
	}
	until, badTime := time.Parse(time.RFC3339Nano, v.field("until"))
	after, badKey := base64.RawURLEncoding.DecodeString(v.field("after"))
	if cmp.Or(badTime, badKey) != nil {
		return errSelection
	}
	count := func(name string) int { n, _ := strconv.ParseUint(v.field(name), 10, 31); return int(n) }
	if len(after) == 0 && v.r.PostForm.Has("total") {
		if err := v.checkTotal(s, until, count("total")); err != nil {
			return err
		}
	}
	d := deletion{count("deleted"), count("kept"), v.field("why")}
	last, err := v.deleteStep(s, string(after), until, &d)
	switch {
	case err != nil:
		f := failureOf(err)
		return &failure{f.status, f.code, "The deletion stopped after at least " + counted(d.deleted, "object") + ": " + f.message}
	case last != "":
		for name, value := range map[string]string{"after": encodeKey(last), "deleted": strconv.Itoa(d.deleted), "kept": strconv.Itoa(d.kept), "why": d.why} {
			v.r.PostForm.Set(name, value)
		}
		return v.confirm(confirmation{Title: "Deleting…", Text: "Deleted " + counted(d.deleted, "object") + " so far. Keep this page open.",
			Button: "Continue", Running: true, Done: d.deleted + d.kept, Total: count("total")})
	case d.kept > 0:
		return v.pageWith(conflict(fmt.Sprintf("Deleted %s, but not %s. The first is %s", counted(d.deleted, "object"), counted(d.kept, "other"), d.why)),
			"error", "Not everything was deleted", nil)
	}
	return v.redirect(link(v.back, "deleted", strconv.Itoa(d.deleted)))
}

func (v *visit) confirmDeletion(s selection) error {
	t, err := v.count(s)
	if err != nil {
		return err
	}
	what, size := counted(t.objects, "object"), ashlar.FormatSize(t.bytes)
	if t.objects > countedMax {
		what, size, t.newest = "more than "+counted(countedMax, "object"), "At least "+size, v.Clock()
	} else {
		v.r.PostForm.Set("total", strconv.Itoa(t.objects))
	}
	v.r.PostForm.Set("until", t.newest.Format(time.RFC3339Nano))
	effect := "Versioning is not enabled, so this cannot be undone."
	if versioned, err := v.promiseVersions(s.bucket); err != nil {
		effect = "Unless the bucket keeps versions, this cannot be undone."
	} else if versioned {
		effect = "The bucket keeps versions, so deleted objects can be restored under Versions."
	}
	return v.confirm(confirmation{Title: "Delete " + what + "?", Text: size + " in the bucket " + s.bucket + ". " + effect,
		Names: t.first, More: t.objects > len(t.first), Button: "Delete " + what})
}

// checkTotal fails if more would be deleted than was confirmed. Times do not show that: imported
// and replicated objects keep their source's.
func (v *visit) checkTotal(s selection, until time.Time, total int) error {
	for e, err := range v.objects(s, "") {
		if err != nil {
			return err
		}
		if !e.LastModified.After(until) {
			total--
		}
		if total < 0 {
			return conflict("Objects were added to the selection after it was counted, so the deletion did not start. Select again.")
		}
	}
	return nil
}

// deleteStep returns the key after which the next step starts, or "" at the end.
func (v *visit) deleteStep(s selection, after string, until time.Time, d *deletion) (last string, err error) {
	if err := v.checkPromise(s.bucket); err != nil {
		return "", err
	}
	var batch []entry
	seen := 0
	for e, err := range v.objects(s, after) {
		switch {
		case err != nil:
			return "", err
		case e.LastModified.After(until):
			d.note(e.Key, errNewer)
		case strings.ContainsFunc(e.Key, func(c rune) bool { return c < ' ' || c >= 0xFFFD && c <= 0xFFFF }): // XML cannot hold it
			err := v.patiently(func() error {
				return v.call(request{method: http.MethodDelete, target: target{s.bucket, e.Key}, header: http.Header{"If-Match": {e.ETag}}}, nil)
			})
			if err != nil && failureOf(err).status >= http.StatusInternalServerError {
				return "", err
			}
			d.note(e.Key, err)
		default:
			batch = append(batch, e)
		}
		seen++
		if seen == deletesPerStep {
			last = e.Key
			break
		}
	}
	return last, v.deleteObjects(s.bucket, batch, d)
}

func (v *visit) deleteObjects(bucket string, batch []entry, d *deletion) (unknown error) {
	if len(batch) == 0 {
		return nil
	}
	var w s3.Writer
	w.Begin("Delete")
	w.Bool("Quiet", true)
	for _, e := range batch {
		w.Open("Object")
		w.Text("Key", e.Key)
		w.Text("ETag", e.ETag)
		w.Close("Object")
	}
	w.Close("Delete")
	sum := sha256.Sum256(w.B)
	q := request{method: http.MethodPost, target: target{bucket: bucket}, query: subresource("delete"), doc: w.B,
		header: http.Header{"X-Amz-Checksum-Sha256": {base64.StdEncoding.EncodeToString(sum[:])}}}
	var result struct {
		Errors []struct{ Key, Code, Message string } `xml:"Error"`
	}
	if err := v.patiently(func() error { return v.call(q, &result) }); err != nil {
		return err
	}
	d.deleted += len(batch) - len(result.Errors)
	for _, e := range result.Errors {
		if err := (&failure{http.StatusServiceUnavailable, e.Code, e.Message}); hasCode(err, s3.ServiceUnavailable) || hasCode(err, s3.InternalError) {
			unknown = err // the object may be gone or not
		} else {
			d.note(e.Key, err)
		}
	}
	return unknown
}

func (v *visit) deleteVersion() error {
	t, err := v.object()
	if err != nil {
		return err
	}
	q := request{method: http.MethodDelete, target: t, query: params("versionId", v.query.Get("version"))}
	switch version, etag := v.query.Get("version"), v.query.Get("etag"); {
	case version == "", version == store.NullVersion && etag == "":
		return badRequest("The version id is missing, or the ETag of the version null.")
	case version == store.NullVersion: // a PUT can take this id
		q.header = http.Header{"If-Match": {etag}}
	}
	v.back = folderURL(t.bucket, t.key) + "&versions"
	if v.asks() {
		return v.confirm(confirmation{Title: "Delete this version permanently?", Names: []string{t.key}, Button: "Delete version",
			Text: "The version " + v.query.Get("version") + " cannot be restored afterwards. If it is the newest, the one before it becomes current."})
	}
	if err := v.call(q, nil); err != nil {
		return err
	}
	return v.finish(v.back, "deleted")
}
