package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Link identifies a record and, through its hash, all records before it.
type Link struct {
	Seq  uint64 `json:"seq"`
	Hash string `json:"hash"`
}

func (l Link) String() string { return fmt.Sprintf("%d-%s", l.Seq, l.Hash) }

// ParseLink reads what String prints.
func ParseLink(text string) (Link, error) {
	number, hash, _ := strings.Cut(text, "-")
	seq, err := strconv.ParseUint(number, 10, 64)
	sum, hexErr := hex.DecodeString(hash)
	if err != nil || hexErr != nil || seq == 0 || len(sum) != sha256.Size {
		return Link{}, fmt.Errorf("%q is not a head of the audit log: want NUMBER-HASH, as `ashlar audit verify` prints it", text)
	}
	return Link{seq, hex.EncodeToString(sum)}, nil
}

// The key of an object with chained records has their last link. A locked key cannot change, so it anchors the chain.
const (
	LogPrefix    = "log/"
	ObjectSuffix = ".jsonl.gz"
)

// RequestsPrefix begins the key of an object with object requests.
const RequestsPrefix = "requests/"

// IsKey reports whether a key has the form that the log gives its objects.
func IsKey(key string) bool {
	_, chained := LinkOfKey(key)
	return chained || strings.HasPrefix(key, RequestsPrefix) && strings.HasSuffix(key, ObjectSuffix)
}

// Key returns the key of the object that ends with l.
func (l Link) Key() string {
	return fmt.Sprintf("%s%016d-%s%s", LogPrefix, l.Seq, l.Hash, ObjectSuffix)
}

// LinkOfKey is the inverse of Key.
func LinkOfKey(key string) (Link, bool) {
	l, err := ParseLink(strings.TrimSuffix(strings.TrimPrefix(key, LogPrefix), ObjectSuffix))
	return l, err == nil && l.Key() == key
}

const hashField = `,"hash":`

// Chain returns the line of the record that follows l, and its link. record is from Record.Append.
func (l Link) Chain(record []byte) ([]byte, Link) {
	line := fmt.Appendf(nil, `{"seq":%d,%s,"prev":"%s"`, l.Seq+1, record[1:len(record)-1], l.Hash)
	next := Link{l.Seq + 1, fmt.Sprintf("%x", sha256.Sum256(line))}
	return fmt.Appendf(line, `%s"%s"}`, hashField, next.Hash), next
}

// ObjectRecordsMax bounds the chained records in one object of the audit bucket.
const ObjectRecordsMax = 4096

const problemsMax = 100

// Verifier checks the lines of a log. The zero value is ready, and begins at any record.
type Verifier struct {
	// First and Head are the first and the last record.
	First uint64 `json:"first"`
	Head  Link   `json:"head"`
	// Records counts chained records, Requests the object requests of their batches, and Lost what they report as lost.
	Records  int64 `json:"records"`
	Requests int64 `json:"requests"`
	Lost     int64 `json:"lost"`
	// Interruptions counts records that report a loss of unknown size.
	Interruptions int64 `json:"interruptions"`
	// Dropped is that of Control.
	Dropped uint64 `json:"dropped"`
	// Anchors counts the expected links that were found.
	Anchors int `json:"anchors"`
	// Problems are the first hundred gaps and edits.
	Problems []string `json:"problems"`

	begun    bool
	expected map[uint64][]string
	recent   [ObjectRecordsMax]string // hashes; after a crash, two objects of the bucket can overlap
}

// Actions of the records that the log writes about itself.
const (
	ActionBatch       = "audit:Requests"
	ActionLost        = "audit:RecordsLost"
	ActionInterrupted = "audit:RecordingInterrupted"
	ActionRecovered   = "audit:MetadataRecovered"
	ActionBucket      = "audit:BucketCreated"
)

// Expect names a link, known from elsewhere, that the following lines must contain.
func (v *Verifier) Expect(l Link) {
	if v.expected == nil {
		v.expected = map[uint64][]string{}
	}
	v.expected[l.Seq] = append(v.expected[l.Seq], l.Hash)
}

// Problemf reports damage, also what the caller has found outside the chain.
func (v *Verifier) Problemf(format string, args ...any) {
	if len(v.Problems) < problemsMax {
		v.Problems = append(v.Problems, fmt.Sprintf(format, args...))
	}
}

// Add checks the next line of a gateway's response: a record or a Control.
func (v *Verifier) Add(line []byte) {
	var l Control
	switch {
	case IsRecord(line) || json.Unmarshal(line, &l) != nil:
		v.AddRecord(line)
	case l.Problem != "":
		v.Problemf("%s", l.Problem)
	case l.Dropped > 0:
		v.Dropped = l.Dropped
	case l.Anchor != nil:
		v.Expect(*l.Anchor)
	case l.Start != nil:
		v.Head, v.First, v.begun = *l.Start, 0, true
	case l.End != nil && l.End.Seq > v.Head.Seq:
		v.missing(l.End.Seq)
	case l.End != nil && v.First != 0 && *l.End != v.Head:
		v.Problemf("record %d was changed: it is not the head of the log", v.Head.Seq)
	}
}

func (v *Verifier) missing(last uint64) {
	if last == v.Head.Seq+1 {
		v.Problemf("record %d is missing", last)
	} else {
		v.Problemf("records %d to %d are missing", v.Head.Seq+1, last)
	}
}

// AddRecord checks the next record.
func (v *Verifier) AddRecord(line []byte) {
	var r Record
	if line = bytes.TrimSpace(line); json.Unmarshal(line, &r) != nil || r.Seq == 0 {
		v.Problemf("the line after record %d is not a chained record", v.Head.Seq)
		return
	}
	hashed := line[:max(0, bytes.LastIndex(line, []byte(hashField)))]
	intact := string(line[len(hashed):]) == fmt.Sprintf(`%s"%x"}`, hashField, sha256.Sum256(hashed))
	if !intact {
		v.Problemf("record %d was changed: it does not match its hash", r.Seq)
	}
	switch {
	case !v.begun:
	case r.Seq <= v.Head.Seq:
		if v.recent[r.Seq%ObjectRecordsMax] != r.Hash {
			v.Problemf("record %d is out of order, or exists in two versions", r.Seq)
		}
		return
	case r.Seq > v.Head.Seq+1:
		v.missing(r.Seq - 1)
	case intact && v.Head.Hash != "" && r.Prev != v.Head.Hash:
		v.Problemf("record %d was changed: record %d does not follow it", v.Head.Seq, r.Seq)
	}
	for _, hash := range v.expected[r.Seq] {
		if hash == r.Hash {
			v.Anchors++
		} else {
			v.Problemf("the log was rewritten at or before record %d: its hash was %s", r.Seq, hash)
		}
	}
	delete(v.expected, r.Seq)
	if v.First == 0 {
		v.First = r.Seq
	}
	v.Head, v.begun, v.recent[r.Seq%ObjectRecordsMax] = Link{r.Seq, r.Hash}, true, r.Hash
	v.Records, v.Lost = v.Records+1, v.Lost+r.Lost
	switch {
	case r.Batch != nil:
		v.Requests += int64(r.Batch.Records)
	case r.Action == ActionInterrupted, r.Action == ActionRecovered:
		v.Interruptions++
	}
}

// Finish reports whether the log is intact. Call it after the last line.
func (v *Verifier) Finish() bool {
	for _, seq := range slices.Sorted(maps.Keys(v.expected)) {
		v.Problemf("record %d existed, and is not in the log", seq)
	}
	v.expected = nil
	return len(v.Problems) == 0
}
