package rowconv

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// NullVersion is the id of the version that was written while versioning was
// not enabled.
const NullVersion = "null"

func FromNS(ns int64) time.Time { return time.Unix(0, ns).UTC() }

func CheckKey(key string) error {
	if key == "" || len(key) > row.KeyBytesMax || strings.IndexByte(key, 0) >= 0 || !utf8.ValidString(key) {
		return storeerr.ErrBadKey
	}
	return nil
}

// DecodeObject reads an object row. Ids of another length are Corrupt.
func DecodeObject(r *meta.Row) (*row.Object, error) {
	m := &row.Object{}
	if err := row.Decode(r.Key, r.Value, m); err != nil {
		return nil, err
	}
	if !hasValidIDs(m) {
		return nil, ashlar.E("store: object row", fmt.Sprintf("key=%q", r.Key), ashlar.Corrupt,
			fmt.Errorf("ids of %d and %d bytes", len(m.Version), len(m.NullAt)))
	}
	return m, nil
}

func hasValidIDs(m *row.Object) bool {
	const idBytes = len(row.VersionID{})
	return len(m.Version) == idBytes && (len(m.NullAt) == 0 || len(m.NullAt) == idBytes)
}

// VersionOf prints the version of a row as clients name it.
func VersionOf(m *row.Object) string {
	if m.NullVersion {
		return NullVersion
	}
	return row.VersionID(m.Version).String()
}

// VersionIn is VersionOf for responses: a bucket that never had versioning has no
// versions to speak of.
func VersionIn(state row.Bucket_Versioning, m *row.Object) string {
	if state == row.Bucket_NEVER && m.NullVersion {
		return ""
	}
	return VersionOf(m)
}

// WrittenVersion is the version that a writer is told: S3 is silent about the
// null version.
func WrittenVersion(m *row.Object) string {
	if m.NullVersion {
		return ""
	}
	return VersionOf(m)
}

// VersioningEnabled reports whether every write makes a version of its own.
func VersioningEnabled(state row.Bucket_Versioning) bool {
	return state == row.Bucket_ENABLED || state == row.Bucket_LOCKED
}

// ETag prints the ETag of an object row without quotes.
func ETag(md5 []byte, parts uint32) string {
	text := hex.AppendEncode(make([]byte, 0, 48), md5)
	if parts > 0 {
		text = strconv.AppendUint(append(text, '-'), uint64(parts), 10)
	}
	return string(text)
}

// MasksETag reports whether the ETag of content with this encryption differs from its MD5.
func MasksETag(e *row.Encryption) bool {
	return e.GetMode() == row.Encryption_SSE_C || e.GetMode() == row.Encryption_SSE_KMS
}

func RowTags(m map[string]string) (list []*row.Tag) {
	for _, k := range slices.Sorted(maps.Keys(m)) {
		list = append(list, &row.Tag{Key: []byte(k), Value: []byte(m[k])})
	}
	return list
}

func Tags(list []*row.Tag) map[string]string {
	if len(list) == 0 {
		return nil
	}
	m := make(map[string]string, len(list))
	for _, t := range list {
		m[string(t.Key)] = string(t.Value)
	}
	return m
}

func CompareTags(a, b []*row.Tag) int {
	return slices.CompareFunc(a, b, func(a, b *row.Tag) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.Value, b.Value))
	})
}

// CountVersion adds a version n times to the counters of a partition.
func CountVersion(counts map[byte]int64, m *row.Object, current bool, n int64) {
	objects, size := byte(row.CountOthers), byte(row.CountOtherBytes)
	if current && !m.DeleteMarker {
		objects, size = row.CountObjects, row.CountBytes
	}
	counts[objects] += n
	counts[size] += n * int64(m.Bytes)
	if m.SavedBytes != nil {
		counts[row.CountSaved] += n * *m.SavedBytes
	}
}

// ClassOf returns the storage class of a version as it is stored, empty for STANDARD.
func ClassOf(m *row.Object) string { return string(m.Attributes.GetStorageClass()) }

// StoredClass is how a row names a class.
func StoredClass(name string) string {
	if name == topology.Standard {
		return ""
	}
	return name
}

// WriteClass is the class that stores what has this label: empty for STANDARD, which also stands
// for every name that the operator has not defined.
func WriteClass(m *topology.Map, label string) string {
	if label == "" {
		return ""
	}
	class, _ := m.Class(label)
	return StoredClass(class.Name)
}
