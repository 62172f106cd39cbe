package inventory

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"encoding/base64"
	"encoding/csv"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

var noon = time.Date(2030, 1, 2, 12, 0, 0, 0, time.UTC)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fullReport has all versions and all fields.
func fullReport(t testing.TB, format string, put func(File) error) *report {
	source := &Source{
		Access:    store.Access{Bucket: store.Bucket{Name: "photos", ObjectLock: true}},
		Lifecycle: &lifecycle.Config{Rules: []lifecycle.Rule{{Enabled: true, Days: 1}}},
	}
	r, err := newReport(source, &s3.Inventory{ID: "id", Target: "reports", TargetPrefix: "in/", Format: format, Versions: s3.InventoryAll, Fields: fieldsOf(optionalColumns)}, put)
	must(t, err)
	return r
}

func written(t *testing.T, format string, versions []store.Object, change func(*report)) (files []File) {
	r := fullReport(t, format, func(f File) error {
		files = append(files, f)
		return nil
	})
	change(r)
	must(t, r.add(versions))
	must(t, r.finish(noon))
	return files
}

func rowsOf(t *testing.T, f File) (rows [][]string) {
	if strings.HasSuffix(f.Key, ".csv.gz") {
		z, err := gzip.NewReader(bytes.NewReader(f.Content))
		must(t, err)
		rows, err = csv.NewReader(z).ReadAll()
		must(t, err)
		return rows
	}
	for in, row := parquet.NewReader(bytes.NewReader(f.Content)), make([]parquet.Row, 1); ; {
		if n, err := in.ReadRows(row); n == 0 {
			if err != io.EOF {
				t.Fatal(err)
			}
			return rows
		}
		var cells []string
		for _, v := range row[0] {
			cells = append(cells, v.String())
		}
		rows = append(rows, cells)
	}
}

func synthetic(page []store.Object, first int) []store.Object {
	for i := range page {
		key := "customers/" + strconv.Itoa((first+i)/1000) + "/images/" + strconv.Itoa(first+i) + ".jpg"
		etag := md5.Sum([]byte(key))
		id := md5.Sum(etag[:])
		page[i] = store.Object{
			Key: key, ETag: hex.EncodeToString(etag[:]), Version: hex.EncodeToString(id[:]), Latest: true, Owner: "owner",
			Bytes: uint64(id[0])<<12 + uint64(id[1]), Modified: noon.Add(time.Duration(first+i) * time.Second),
		}
	}
	return page
}

func TestEveryColumn(t *testing.T) {
	versions := []store.Object{{
		Key: "a b", Version: "v1", Latest: true, Modified: noon, ETag: "ab-2", Owner: "me", ReplicationStatus: "REPLICA",
		Encryption: &store.Encryption{Mode: store.SSEKMS, BucketKey: new(true)}, Checksum: &store.Checksum{Algorithm: "SHA1"},
		Lock: store.Lock{Mode: "GOVERNANCE", Until: noon.Add(time.Hour), Hold: "ON"}, ACL: []byte("READ " + s3.AllUsers),
	}, {Key: "gone", Version: store.NullVersion, DeleteMarker: true, Modified: noon, Owner: "me"}}
	acl := base64.StdEncoding.EncodeToString([]byte(`{"version":"2022-11-10","status":"AVAILABLE","grants":[{"uri":"` + s3.AllUsers + `","permission":"READ","type":"Group"}]}`))
	for format, want := range map[string][2]string{
		s3.InventoryCSV: {
			"photos,a%20b,v1,true,false,0,2030-01-02T12:00:00.000Z,ab-2,STANDARD,true,REPLICA,SSE-KMS,2030-01-02T13:00:00.000Z,GOVERNANCE,ON,,ENABLED,SHA1," + acl + ",me,2030-01-04T00:00:00.000Z",
			"photos,gone,,false,true,,2030-01-02T12:00:00.000Z" + strings.Repeat(",", 12) + ",me,",
		},
		s3.InventoryParquet: {
			"photos,a b,v1,true,false,0,1893585600000,ab-2,STANDARD,true,REPLICA,SSE-KMS,1893589200000,GOVERNANCE,ON,<null>,ENABLED,SHA1," + acl + ",me,1893715200000",
			"photos,gone,<null>,false,true,<null>,1893585600000" + strings.Repeat(",<null>", 12) + ",me,<null>",
		},
	} {
		rows := rowsOf(t, written(t, format, versions, func(*report) {})[0])
		for i := range want {
			if got := strings.Join(rows[i], ","); got != want[i] {
				t.Errorf("%s:\n got %s\nwant %s", format, got, want[i])
			}
		}
	}
}

func TestKeysAreNoFormulas(t *testing.T) {
	for _, key := range []string{"=1+1", "+1", "-A1", "@SUM(A1)", "\t=1", "\r=1", "a\",=1\n;=2", "100% ü"} {
		got := string(appendCell(nil, kindKey, text(key)))
		if back, err := url.QueryUnescape(got); back != key || err != nil || got[0] == '-' || strings.ContainsAny(got, "=+@\t\r\n\",;") {
			t.Errorf("%q is written as %q", key, got)
		}
	}
}

func TestNothingCurrent(t *testing.T) {
	versions := []store.Object{{Key: "a", Latest: true, DeleteMarker: true}, {Key: "a"}}
	files := written(t, s3.InventoryCSV, versions, func(r *report) { r.config.Versions = "Current" })
	if len(files) != 3 || !bytes.Contains(files[1].Content, []byte(`"files": []`)) {
		t.Errorf("%q", files)
	}
}

func TestManifestNamesEveryRowOnce(t *testing.T) {
	versions := synthetic(make([]store.Object, 45_000), 0) // more than a row group
	for format := range formats {
		files := written(t, format, versions, func(r *report) { r.fileBytes = 512 << 10 })
		data, tail := files[:len(files)-3], files[len(files)-3:]
		for i, name := range []string{"hive/dt=2030-01-02-12-00/symlink.txt", "2030-01-02T12-00Z/manifest.json", "2030-01-02T12-00Z/manifest.checksum"} {
			if tail[i].Key != "in/photos/id/"+name {
				t.Fatalf("%s, want %s", tail[i].Key, name)
			}
		}
		var m manifest
		must(t, json.Unmarshal(tail[1].Content, &m))
		if len(data) < 2 || len(m.Files) != len(data) || string(tail[2].Content) != fmt.Sprintf("%x", md5.Sum(tail[1].Content)) {
			t.Fatalf("%d files and %s", len(data), tail)
		}
		n, links := 0, ""
		for i, f := range data {
			links += "s3://reports/" + f.Key + "\n"
			if m.Files[i] != (manifestFile{f.Key, len(f.Content), fmt.Sprintf("%x", md5.Sum(f.Content))}) {
				t.Errorf("%s is named as %v", f.Key, m.Files[i])
			}
			for _, row := range rowsOf(t, f) {
				if row[1] != versions[n].Key || row[2] != versions[n].Version {
					t.Fatalf("%s: row %d is %v", format, n, row)
				}
				n++
			}
		}
		if n != len(versions) || links != string(tail[0].Content) {
			t.Errorf("%s: %d rows, links %s", format, n, tail[0].Content)
		}
	}
}

func TestNothingFollowsAFailedFile(t *testing.T) {
	for failing := 1; failing <= 5; failing++ { // two data files, three manifests
		puts, full := 0, errors.New("full")
		r := fullReport(t, s3.InventoryCSV, func(File) error {
			puts++
			if puts == failing {
				return full
			}
			return nil
		})
		r.fileBytes = 0
		err := r.add(synthetic(make([]store.Object, 2), 0))
		if err == nil {
			err = r.finish(noon)
		}
		if err != full || puts != failing {
			t.Errorf("file %d fails: %d were put, %v", failing, puts, err)
		}
	}
}

// BenchmarkReport writes b.N rows with all columns and drops the files.
func BenchmarkReport(b *testing.B) {
	for format := range formats {
		b.Run(format, func(b *testing.B) {
			size, page := 0, make([]store.Object, 2000)
			r := fullReport(b, format, func(f File) error {
				size += len(f.Content)
				return nil
			})
			for n := 0; n < b.N; n += len(page) {
				must(b, r.add(synthetic(page[:min(len(page), b.N-n)], n)))
			}
			must(b, r.finish(noon))
			b.ReportMetric(float64(size)/1e6, "MB")
			b.ReportMetric(float64(len(r.files)), "files")
		})
	}
}
