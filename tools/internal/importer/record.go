package importer

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"sync"

	"ashlar/s3gw/replication/replicator"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/signed"
)

// recordFormat 2 has a part for each source. Older releases leave such a bucket alone.
const recordFormat = 2

// recordAttempts bounds the attempts at writing the record while other imports change it too.
const recordAttempts = 20

var errReplacedBucket = errors.New("it was deleted at the destination during the import: run the import again")

// record is what the imports of one source did to a bucket. The destination keeps the records of all
// its sources with the bucket's settings.
type record struct {
	// ID is the mark of the source's versions. It stays when the operator accepts a change of the source.
	ID string `json:"id"`
	origin
	// FormerURLs also led to the source.
	FormerURLs []string `json:"former_urls,omitempty"`
	// Apart are other deployments at one of these URLs, which the operator has called separate sources.
	Apart []string `json:"apart,omitempty"`
	// Listed has digests of the oldest buckets that the store listed when it last had this one.
	Listed []string `json:"listed,omitempty"`
	// Unproven says that a run may have read another store than earlier ones, until a run has copied all.
	Unproven bool `json:"unproven,omitempty"`
	// Older says that a release without marks has imported from the source.
	Older bool `json:"older,omitempty"`
	// Created says that an import of this source made the bucket. Restoring says that an undo did,
	// and has not yet given it its settings.
	Created   bool `json:"made_bucket,omitempty"`
	Restoring bool `json:"restoring,omitempty"`
	// Versioned says that the source's bucket has had versioning. A bucket cannot return to having none.
	Versioned bool `json:"versioned,omitempty"`
	// Missing is what the operator has decided about a bucket that the source no longer has.
	Missing missing `json:"missing,omitempty"`
	// Doubt is why the next removals need the operator's acceptance, however few they are by then.
	Doubt string `json:"doubt,omitempty"`
	// Writes goes up before a run's first copy and after its last. So it is odd during a run, and after an interruption.
	Writes int64 `json:"writes,omitempty"`
	// Versions is how many the source had brought when a run last finished, without delete markers.
	Versions int64 `json:"versions,omitempty"`

	// Settings has digests of the values that an import wrote. A digest is stored before its value is,
	// so during a change there are two.
	Settings map[string][]string `json:"settings,omitempty"`
	// Unblocked says that an import removed the public access block.
	Unblocked bool `json:"unblocked,omitempty"`
	// Final says that a final run installed the lifecycle rules.
	Final bool `json:"final,omitempty"`
	settingsRecord
}

func (r *record) isWriting() bool { return r.Writes%2 == 1 }

type missing string

const (
	missingDeleted missing = "deleted" // a final run removes the copies
	missingKept    missing = "kept"    // no run looks at them again
)

// records is the document that the destination stores.
type records struct {
	Format  int      `json:"format"`
	Sources []record `json:"sources"`

	revision string
	// configured names the bucket's settings that no import writes.
	configured string
}

// recordState is what a bucket needs to write its record beside other imports.
type recordState struct {
	mu     sync.Mutex
	stored records
	// base is the record as this run last read or wrote it.
	base []byte
}

func (r *records) find(id string) int {
	return slices.IndexFunc(r.Sources, func(o record) bool { return o.ID == id })
}

// readRecords returns the records of a bucket of the destination.
func (im *Import) readRecords(ctx context.Context, bucket string) (records, error) {
	r := records{revision: replicator.NoRevision}
	h, doc, err := im.to.do(ctx, settingCall(http.MethodGet, bucket, replicator.SubresourceImport, nil))
	var version struct{ Format int }
	switch {
	case signed.HasCode(err, "NoSuchConfiguration"):
		return r, nil
	case err != nil:
		return r, err
	case h.Get(replicator.RevisionHeader) == "":
		return r, im.oldGateway()
	case json.Unmarshal(doc, &version) != nil || version.Format < 1:
		return r, errors.New("its record of imports is damaged")
	case version.Format > recordFormat:
		return r, fmt.Errorf("a newer release has imported into it (record format %d): use that release", version.Format)
	case version.Format == 1:
		r.Sources, err = convertRecord(bucket, doc)
	default:
		err = json.Unmarshal(doc, &r)
	}
	r.revision, r.configured = h.Get(replicator.RevisionHeader), h.Get(replicator.ConfiguredHeader)
	return r, err
}

// convertRecord reads format 1, which has one record for all sources.
func convertRecord(bucket string, doc []byte) (sources []record, err error) {
	var old struct {
		Sources                   []struct{ URL, Created string }
		Settings                  map[string][]string
		Created, Unblocked, Final bool
	}
	if err := json.Unmarshal(doc, &old); err != nil {
		return nil, err
	}
	for _, o := range old.Sources {
		if at := slices.IndexFunc(sources, func(r record) bool { return o.Created != "" && r.BucketCreated == o.Created }); at >= 0 {
			sources[at].FormerURLs = append(sources[at].FormerURLs, o.URL)
			continue
		}
		sources = append(sources, record{ID: importplan.Digest("older", o.URL, o.Created), Older: true, Unblocked: old.Unblocked,
			origin: origin{URL: o.URL, Bucket: bucket, BucketCreated: o.Created}})
	}
	if len(sources) == 1 { // else nothing says which of them brought the bucket and its settings
		sources[0].Created, sources[0].Settings, sources[0].Final = old.Created, old.Settings, old.Final
	}
	return sources, nil
}

// useRecords makes the record with this id the bucket's own. A bucket without it starts a new one.
func (b *bucket) useRecords(stored records, id string) {
	b.records.stored, b.records.base = stored, nil
	b.record, b.others = record{ID: id}, slices.Clone(stored.Sources)
	if at := stored.find(id); at >= 0 {
		b.records.base = mustJSON(stored.Sources[at])
		_ = json.Unmarshal(b.records.base, &b.record) // a copy that shares nothing
		b.others = slices.Delete(b.others, at, at+1)
	}
}

// mustJSON encodes a value that has only strings, numbers and times.
func mustJSON(v any) []byte {
	doc, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return doc
}

// writeRecord stores what this run has changed in its record, and keeps what other imports have written meanwhile.
func (b *bucket) writeRecord(ctx context.Context) (err error) {
	s := &b.records
	s.mu.Lock()
	defer s.mu.Unlock()
	mine := mustJSON(b.record)
	if b.opt.DryRun || bytes.Equal(mine, s.base) && s.stored.Format == recordFormat {
		return nil
	}
	for range recordAttempts {
		next := records{Format: recordFormat, Sources: slices.Clone(s.stored.Sources)}
		at := next.find(b.record.ID)
		if at < 0 && s.base != nil {
			return errReplacedBucket
		} else if at < 0 {
			at = len(next.Sources)
			next.Sources = append(next.Sources, record{})
			err = json.Unmarshal(mine, &next.Sources[at])
		} else {
			next.Sources[at], err = mergeRecord(s.base, mine, next.Sources[at])
		}
		if err != nil {
			return err
		}
		call := b.call(http.MethodPut, replicator.SubresourceImport, mustJSON(next))
		call.Header = http.Header{replicator.RevisionHeader: {s.stored.revision}}
		h, _, err := b.to.do(ctx, call)
		if err == nil {
			next.revision = h.Get(replicator.RevisionHeader)
			s.stored, s.base = next, mine
			return nil
		} else if !signed.HasCode(err, "PreconditionFailed") {
			return err
		}
		stored, err := b.readRecords(ctx, b.name)
		if err != nil {
			return err
		}
		s.stored = stored
	}
	return errors.New("other imports keep changing its record: run the import again")
}

// mergeRecord applies the changes from base to mine to the record that is stored. base may be nil.
func mergeRecord(base, mine []byte, stored record) (merged record, err error) {
	var baseFields, mineFields, storedFields map[string]any
	decode := func(doc []byte, into any) {
		if doc != nil {
			err = errors.Join(err, json.Unmarshal(doc, into))
		}
	}
	decode(base, &baseFields)
	decode(mine, &mineFields)
	decode(mustJSON(stored), &storedFields)
	decode(mustJSON(mergeFields(baseFields, mineFields, storedFields)), &merged)
	return merged, err
}

// mergeFields is a three-way merge of JSON objects. Where mine differs from base it wins, and elsewhere stored does.
func mergeFields(base, mine, stored map[string]any) map[string]any {
	merged := map[string]any{}
	maps.Copy(merged, stored)
	for _, name := range slices.Concat(slices.Collect(maps.Keys(base)), slices.Collect(maps.Keys(mine))) {
		baseMap, wasMap := base[name].(map[string]any)
		mineMap, isMap := mine[name].(map[string]any)
		storedMap, _ := stored[name].(map[string]any)
		switch {
		case reflect.DeepEqual(base[name], mine[name]):
		case wasMap || isMap:
			merged[name] = mergeFields(baseMap, mineMap, storedMap)
		case mine[name] == nil:
			delete(merged, name)
		default:
			merged[name] = mine[name]
		}
	}
	return merged
}

func digestOf(value string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(value))) }

// owns reports whether an import wrote this value of a setting.
func (b *bucket) owns(name, value string) bool {
	return slices.Contains(b.record.Settings[name], digestOf(value))
}

// own records exactly these values of a setting as this source's. Without any, it forgets the setting.
func (b *bucket) own(ctx context.Context, name string, values ...string) error {
	var digests []string
	for _, value := range values {
		if value != "" {
			digests = append(digests, digestOf(value))
		}
	}
	if slices.Equal(digests, b.record.Settings[name]) {
		return nil
	}
	if b.record.Settings == nil {
		b.record.Settings = map[string][]string{}
	}
	b.record.Settings[name] = digests
	if digests == nil {
		delete(b.record.Settings, name)
	}
	return b.writeRecord(ctx)
}
