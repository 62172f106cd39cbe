package auditing

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"ashlar/s3gw/audit"
)

func compressed(lines string) *fstest.MapFile {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(lines))
	_ = w.Close()
	return &fstest.MapFile{Data: b.Bytes()}
}

var oneRequest = string((&audit.Record{Action: "s3:GetObject", Result: audit.OK}).Append(nil)) + "\n"

// exampleCopy has three objects below log/, with one record each. Each of those names two object
// requests. edit may change the first batch.
func exampleCopy(edit func(*audit.Batch)) (dir fstest.MapFS, keys, lines []string) {
	dir = fstest.MapFS{}
	var head audit.Link
	for i := range 3 {
		requests := compressed(oneRequest + oneRequest)
		b := &audit.Batch{Bucket: "audit", Key: fmt.Sprint("requests/2030/", i, audit.ObjectSuffix), Records: 2,
			SHA256: fmt.Sprintf("%x", sha256.Sum256(requests.Data)), LockedUntil: time.Now().Add(time.Hour)}
		if i == 0 && edit != nil {
			edit(b)
		}
		var line []byte
		line, head = head.Chain((&audit.Record{Action: audit.ActionBatch, Result: audit.OK, Batch: b}).Append(nil))
		keys, lines = append(keys, head.Key()), append(lines, string(line)+"\n")
		dir[b.Key], dir[head.Key()] = requests, compressed(lines[i])
	}
	return dir, keys, lines
}

func wantReport(t *testing.T, name string, r *Report, err error, want ...string) {
	t.Helper()
	var out strings.Builder
	if err != nil {
		out.WriteString(err.Error())
	} else if err := r.Render(&out); err != nil {
		t.Fatal(err)
	}
	for _, text := range want {
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), text) {
			t.Errorf("%s: want %q in\n%s", name, text, &out)
		}
	}
}

func TestDirectory(t *testing.T) {
	const first = "requests/2030/0" + audit.ObjectSuffix
	removeFirst := func(dir fstest.MapFS, _, _ []string) { delete(dir, first) }
	for name, c := range map[string]struct {
		batch  func(*audit.Batch)
		change func(dir fstest.MapFS, keys, lines []string)
		want   []string
	}{
		"complete":          {nil, func(fstest.MapFS, []string, []string) {}, []string{"INTACT records 1 to 3 Requests 6", "3 earlier heads", "after record 3"}},
		"a removed request": {nil, func(dir fstest.MapFS, _, _ []string) { dir[first] = compressed(oneRequest) }, []string{"DAMAGED", first + `" was changed`}},
		"a removed batch":   {nil, removeFirst, []string{"DAMAGED", first + `" is missing`}},
		"an expired batch":  {func(b *audit.Batch) { b.LockedUntil = time.Now().Add(-time.Hour) }, removeFirst, []string{"INTACT", "Requests 4", "Not checked 2 object requests that the copy lacks"}},
		"an earlier bucket": {func(b *audit.Batch) { b.Bucket = "old" }, removeFirst, []string{"INTACT", `Not checked 2 object requests in the audit bucket "old"`}},
		"only the chain": {nil, func(dir fstest.MapFS, keys, _ []string) {
			maps.DeleteFunc(dir, func(name string, _ *fstest.MapFile) bool { return !slices.Contains(keys, name) })
		}, []string{"DAMAGED", "is missing"}},
		"a gap":            {nil, func(dir fstest.MapFS, keys, _ []string) { delete(dir, keys[1]) }, []string{"DAMAGED", "record 2 is missing"}},
		"no beginning":     {nil, func(dir fstest.MapFS, keys, _ []string) { delete(dir, keys[0]) }, []string{"INTACT records 2 to 3", "records before 2", first}},
		"an emptied end":   {nil, func(dir fstest.MapFS, keys, _ []string) { dir[keys[2]] = compressed("") }, []string{"DAMAGED", "record 3 existed"}},
		"a truncated file": {nil, func(dir fstest.MapFS, keys, _ []string) { dir[keys[2]].Data = dir[keys[2]].Data[:40] }, []string{"DAMAGED", "is damaged"}},
		"an added request": {nil, func(dir fstest.MapFS, keys, lines []string) { dir[keys[2]] = compressed(lines[2] + oneRequest) }, []string{"DAMAGED", "not a chained record"}},
		"an overlap":       {nil, func(dir fstest.MapFS, keys, lines []string) { dir[keys[2]] = compressed(lines[1] + lines[2]) }, []string{"INTACT records 1 to 3 Requests 6"}},
		"a stray file":     {nil, func(dir fstest.MapFS, _, _ []string) { dir["log/x.gz"] = compressed("") }, []string{"INTACT", `Not checked 1 file that no record names, such as "log/x.gz"`}},
		"no chain":         {nil, func(dir fstest.MapFS, _, _ []string) { clear(dir) }, []string{"no records below log/"}},
	} {
		dir, keys, lines := exampleCopy(c.batch)
		c.change(dir, keys, lines)
		r := &Report{}
		wantReport(t, name, r, r.Directory(dir), c.want...)
	}
}

// Anybody can continue a chain. That must not undo what the records up to a known head say.
func TestLaterRecordsExcuseNoChange(t *testing.T) {
	const first = "requests/2030/0" + audit.ObjectSuffix
	edited := compressed(oneRequest)
	for name, c := range map[string]struct {
		later audit.Record
		file  *fstest.MapFile // replaces the first batch
	}{
		"another hash": {audit.Record{Action: audit.ActionBatch, Batch: &audit.Batch{Bucket: "audit", Key: first, Records: 1,
			SHA256: fmt.Sprintf("%x", sha256.Sum256(edited.Data))}}, edited},
		"an ended lock":  {audit.Record{Action: audit.ActionBatch, Batch: &audit.Batch{Bucket: "audit", Key: first, Records: 2}}, nil},
		"another bucket": {audit.Record{Action: "ashlar:SetAuditSettings", Result: audit.OK, Details: map[string]string{"bucket": "next"}}, nil},
	} {
		dir, keys, _ := exampleCopy(nil)
		known, _ := audit.LinkOfKey(keys[2])
		line, head := known.Chain(c.later.Append(nil))
		dir[head.Key()] = compressed(string(line) + "\n")
		delete(dir, first)
		if c.file != nil {
			dir[first] = c.file
		}
		r := &Report{}
		r.Expect(known)
		wantReport(t, name, r, r.Directory(dir), "DAMAGED", first)
	}
}

func TestAFileEndsWithTheRecordInItsName(t *testing.T) {
	dir, keys, lines := exampleCopy(nil)
	last, _ := audit.LinkOfKey(keys[2])
	added, _ := last.Chain((&audit.Record{Action: "iam:CreateUser", Result: audit.OK}).Append(nil))
	dir[keys[2]] = compressed(lines[2] + string(added) + "\n")
	r := &Report{}
	wantReport(t, "an added record", r, r.Directory(dir), "DAMAGED", "records after 3")
}

func TestFile(t *testing.T) {
	_, _, lines := exampleCopy(nil)
	for input, want := range map[string][]string{
		strings.Join(lines, ""):                            {"INTACT", "Not checked 6 object requests"},
		strings.Join(lines, oneRequest+oneRequest):         {"INTACT", "Not checked 6 object requests"},
		strings.Join(lines, strings.Repeat(oneRequest, 3)): {"DAMAGED"},
		oneRequest + strings.Join(lines, ""):               {"DAMAGED"},
		lines[0] + oneRequest + lines[2]:                   {"DAMAGED", "record 2 is missing"},
	} {
		r := &Report{}
		wantReport(t, input, r, r.File(strings.NewReader(input)), want...)
	}
}
