package inventory

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Source is what the rows of a report need to know of their bucket.
type Source struct {
	store.Access
	// Feed is opened for each report: its snapshots follow the replication rules of that moment.
	Feed *store.Feed
	// OwnerEnforced says that the bucket's owner owns all objects, whatever their ACLs say.
	OwnerEnforced bool
	Lifecycle     *lifecycle.Config
	// Suspended says that the bucket's account is suspended. Reports wait until it is resumed.
	Suspended bool
}

// entry is what one row is made of.
type entry struct {
	*store.Object
	source *Source
}

type kind uint8

const (
	kindText kind = iota
	kindKey
	kindFlag
	kindNumber
	kindTime // milliseconds since 1970
)

// cell is one value; the zero cell is null.
type cell struct {
	set    bool
	text   string
	number int64
}

func text(s string) cell      { return cell{set: s != "", text: s} }
func number(n int64) cell     { return cell{set: true, number: n} }
func moment(t time.Time) cell { return cell{set: !t.IsZero(), number: t.UnixMilli()} }

func flag(on bool) cell {
	if on {
		return number(1)
	}
	return number(0)
}

type column struct {
	field string // in configurations and the manifests of CSV
	name  string // in Parquet
	kind  kind
	value func(entry) cell
}

// The columns stand in AWS's order, whatever the order of a configuration's fields.
var (
	requiredColumns = []column{
		{"Bucket", "bucket", kindText, func(e entry) cell { return text(e.source.Name) }},
		{"Key", "key", kindKey, func(e entry) cell { return text(e.Key) }},
	}
	versionColumns = []column{
		{"VersionId", "version_id", kindText, func(e entry) cell { return cell{set: e.Version != store.NullVersion, text: e.Version} }},
		{"IsLatest", "is_latest", kindFlag, func(e entry) cell { return flag(e.Latest) }},
		{"IsDeleteMarker", "is_delete_marker", kindFlag, func(e entry) cell { return flag(e.DeleteMarker) }},
	}
	optionalColumns = []column{
		{"Size", "size", kindNumber, ofContent(func(e entry) cell { return number(int64(e.Bytes)) })},
		{"LastModifiedDate", "last_modified_date", kindTime, func(e entry) cell { return moment(e.Modified.Truncate(time.Second)) }},
		{"ETag", "e_tag", kindText, ofContent(func(e entry) cell { return text(e.ETag) })},
		{"StorageClass", "storage_class", kindText, ofContent(func(e entry) cell { return text(cmp.Or(e.StorageClass, "STANDARD")) })},
		{"IsMultipartUploaded", "is_multipart_uploaded", kindFlag, ofContent(func(e entry) cell { return flag(strings.Contains(e.ETag, "-")) })},
		{"ReplicationStatus", "replication_status", kindText, func(e entry) cell { return text(e.ReplicationStatus) }},
		{"EncryptionStatus", "encryption_status", kindText, ofContent(entry.encryption)},
		{"ObjectLockRetainUntilDate", "object_lock_retain_until_date", kindTime, func(e entry) cell { return moment(e.Lock.Until) }},
		{"ObjectLockMode", "object_lock_mode", kindText, func(e entry) cell { return text(string(e.Lock.Mode)) }},
		{"ObjectLockLegalHoldStatus", "object_lock_legal_hold_status", kindText, ofContent(entry.legalHold)},
		{"IntelligentTieringAccessTier", "intelligent_tiering_access_tier", kindText, entry.tier},
		{"BucketKeyStatus", "bucket_key_status", kindText, ofContent(entry.bucketKey)},
		{"ChecksumAlgorithm", "checksum_algorithm", kindText, entry.checksum},
		{"ObjectAccessControlList", "object_access_control_list", kindText, ofContent(entry.grants)},
		{"ObjectOwner", "object_owner", kindText, func(e entry) cell { return text(e.owner()) }},
		{"LifecycleExpirationDate", "lifecycle_expiration_date", kindTime, ofContent(entry.expiry)},
	}
)

// missingFields are those of AWS's features that do not exist here.
var missingFields = []string{"ObjectLockEventHoldStatus", "ObjectLockEventHoldDuration", "IntelligentTieringReferenceDate"}

// CheckFields checks the optional fields of a configuration. Errors are those of S3.
func CheckFields(fields []string) error {
	known := fieldsOf(optionalColumns)
	for _, field := range fields {
		switch {
		case slices.Contains(missingFields, field):
			return s3.E(s3.NotImplemented, "The inventory field "+field+" is not implemented: leave it out.")
		case !slices.Contains(known, field):
			return s3.E(s3.MalformedXML, fmt.Sprintf("%.40q is no optional field: want some of %s.", field, strings.Join(known, ", ")))
		}
	}
	return nil
}

func fieldsOf(columns []column) (fields []string) {
	for _, c := range columns {
		fields = append(fields, c.field)
	}
	return fields
}

func columnsOf(v *s3.Inventory) []column {
	columns := slices.Clone(requiredColumns)
	if v.Versions == s3.InventoryAll {
		columns = append(columns, versionColumns...)
	}
	for _, c := range optionalColumns {
		if slices.Contains(v.Fields, c.field) {
			columns = append(columns, c)
		}
	}
	return columns
}

// ofContent makes a column null for delete markers.
func ofContent(value func(entry) cell) func(entry) cell {
	return func(e entry) cell {
		if e.DeleteMarker {
			return cell{}
		}
		return value(e)
	}
}

var encryptionNames = map[store.EncryptionMode]string{store.SSES3: "SSE-S3", store.SSEKMS: "SSE-KMS", store.SSEC: "SSE-C"}

func (e entry) encryption() cell {
	if e.Encryption == nil {
		return text("NOT-SSE")
	}
	return text(encryptionNames[e.Encryption.Mode])
}

func (e entry) bucketKey() cell {
	if x := e.Encryption; x != nil && x.BucketKey != nil && *x.BucketKey {
		return text("ENABLED")
	}
	return text("DISABLED")
}

func (e entry) legalHold() cell {
	return cell{set: e.source.ObjectLock, text: cmp.Or(e.Lock.Hold, "OFF")}
}

func (e entry) tier() cell {
	return cell{set: e.StorageClass == "INTELLIGENT_TIERING", text: "FREQUENT"}
}

func (e entry) checksum() cell {
	if e.Checksum == nil {
		return cell{}
	}
	return text(e.Checksum.Algorithm)
}

func (e entry) owner() string {
	if e.source.OwnerEnforced {
		return e.source.Owner
	}
	return e.Owner
}

func (e entry) grants() cell {
	type grant struct {
		ID         string        `json:"canonicalId,omitempty"`
		URI        string        `json:"uri,omitempty"`
		Permission s3.Permission `json:"permission"`
		Type       string        `json:"type"`
	}
	stored, grants := e.ACL, []grant{}
	if e.source.OwnerEnforced {
		stored = nil
	}
	for _, g := range s3.ParseACL(stored, e.owner()) {
		if strings.HasPrefix(g.Grantee, "http://") {
			grants = append(grants, grant{URI: g.Grantee, Permission: g.Permission, Type: "Group"})
		} else {
			grants = append(grants, grant{ID: g.Grantee, Permission: g.Permission, Type: "CanonicalUser"})
		}
	}
	list, _ := json.Marshal(grants) // strings always encode
	return text(base64.StdEncoding.EncodeToString(fmt.Appendf(nil, `{"version":"2022-11-10","status":"AVAILABLE","grants":%s}`, list)))
}

// expiry is what x-amz-expiration says.
func (e entry) expiry() cell {
	if !e.Latest {
		return cell{}
	}
	v := lifecycle.Version{Key: e.Key, Bytes: e.Bytes, Tags: e.Tags, Modified: e.Modified}
	return moment(e.source.Lifecycle.Expiry(&v, lifecycle.Clock{}).At)
}
