package inventory

import (
	"bytes"
	"crypto/md5"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"
	"uuid"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// fileBytes is the size from which a data file is ended. It is held in memory until then.
const fileBytes = 16 << 20

// File is one object of a report.
type File struct {
	Key, ContentType string
	Content          []byte
}

// encoder writes the rows of one data file.
type encoder interface {
	add(entry) error
	Close() error
}

type format struct {
	suffix, contentType string
	open                func(io.Writer, []column) encoder
	schema              func([]column) string
}

var formats = map[string]format{
	s3.InventoryCSV:     {".csv.gz", "application/gzip", newCSV, csvSchema},
	s3.InventoryParquet: {".parquet", "application/vnd.apache.parquet", newParquet, parquetSchema},
}

type manifest struct {
	Source      string         `json:"sourceBucket"`
	Destination string         `json:"destinationBucket"`
	Version     string         `json:"version"`
	CreatedMS   int64          `json:"creationTimestamp,string"`
	Format      string         `json:"fileFormat"`
	Schema      string         `json:"fileSchema"`
	Files       []manifestFile `json:"files"`
}

type manifestFile struct {
	Key   string `json:"key"`
	Bytes int    `json:"size"`
	MD5   string `json:"MD5checksum"`
}

// report turns versions into the files of one report. It must be dropped after an error.
type report struct {
	source    *Source
	config    *s3.Inventory
	put       func(File) error
	format    format
	columns   []column
	fileBytes int

	open    encoder // nil between files
	content bytes.Buffer
	files   []manifestFile
	rows    int
}

func newReport(source *Source, v *s3.Inventory, put func(File) error) (*report, error) {
	f, ok := formats[v.Format]
	if !ok {
		return nil, fmt.Errorf("this gateway does not know the format %q: upgrade it", v.Format)
	}
	return &report{source: source, config: v, put: put, format: f, columns: columnsOf(v), fileBytes: fileBytes, files: []manifestFile{}}, nil
}

func (r *report) key(name string) string {
	prefix := r.config.TargetPrefix
	if prefix != "" && !strings.HasSuffix(prefix, "/") {
		prefix += "/"
	}
	return prefix + r.source.Name + "/" + r.config.ID + "/" + name
}

func (r *report) add(versions []store.Object) error {
	for i := range versions {
		o := &versions[i]
		if r.config.Versions != s3.InventoryAll && (!o.Latest || o.DeleteMarker) {
			continue
		}
		if r.open == nil {
			r.content = bytes.Buffer{} // a PUT that was abandoned may still read the last one
			r.open = r.format.open(&r.content, r.columns)
		}
		err := r.open.add(entry{o, r.source})
		if err == nil && r.content.Len() >= r.fileBytes {
			err = r.endFile()
		}
		if err != nil {
			return err
		}
		r.rows++
	}
	return nil
}

func (r *report) endFile() error {
	if r.open == nil {
		return nil
	}
	if err := r.open.Close(); err != nil {
		return err
	}
	r.open = nil
	f := File{r.key("data/" + uuid.NewV4().String() + r.format.suffix), r.format.contentType, r.content.Bytes()}
	r.files = append(r.files, manifestFile{f.Key, len(f.Content), fmt.Sprintf("%x", md5.Sum(f.Content))})
	return r.put(f)
}

// finish writes the manifests. The checksum is last: readers take it for the sign that all is there.
func (r *report) finish(started time.Time) error {
	if err := r.endFile(); err != nil {
		return err
	}
	doc, err := json.MarshalIndent(manifest{
		Source: r.source.Name, Destination: r.config.TargetARN(), Version: "2016-11-30", CreatedMS: started.UnixMilli(),
		Format: r.config.Format, Schema: r.format.schema(r.columns), Files: r.files,
	}, "", "  ")
	if err != nil {
		return err
	}
	var links []byte
	for _, f := range r.files {
		links = fmt.Appendf(links, "s3://%s/%s\n", r.config.Target, f.Key)
	}
	folder := started.UTC().Format("2006-01-02T15-04Z")
	for _, f := range []File{
		{r.key("hive/dt=" + started.UTC().Format("2006-01-02-15-04") + "/symlink.txt"), "text/plain", links},
		{r.key(folder + "/manifest.json"), "application/json", doc},
		{r.key(folder + "/manifest.checksum"), "text/plain", fmt.Appendf(nil, "%x", md5.Sum(doc))},
	} {
		if err := r.put(f); err != nil {
			return err
		}
	}
	return nil
}
