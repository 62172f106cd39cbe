package replicator

import (
	"crypto/sha256"
	"fmt"

	"ashlar/s3gw/store"
)

// What `ashlar import` asks of a gateway beside the actions of replication.
const (
	// ActionRemove is store.Store.RemoveImported. It is an action of its own, because an older
	// gateway would take ActionDelete with a new parameter for an unconditional delete.
	ActionRemove = "remove"
	// SubresourceImport is ImportTarget on the service, and on a bucket the record that imports keep there.
	SubresourceImport = "x-ashlar-import"
	// ParameterKMSKey asks for ImportTarget.HasKMSKey.
	ParameterKMSKey = "kms-key"
	// AuthorsHeader in a ListObjectVersions adds the elements Author, StoredId and Source to each entry.
	// A root key also gets Plain, the AttributesDigest, for its account's imported versions without tags and lock.
	AuthorsHeader = "X-Ashlar-Authors"
	// ImportProtocol is the value of ImportHeader from gateways that know all of these.
	ImportProtocol = "2"
)

// What keeps the imports of several sources apart, and lets them be undone.
const (
	// SourcesHeader comes with ImportHeader from gateways that know all of these.
	SourcesHeader = "X-Ashlar-Import-Sources"
	// ParameterSource sets store.Replica.Source, and ParameterReplaces sets store.Replica.Replaces.
	ParameterSource   = "source"
	ParameterReplaces = "replaces"
	// RecordHeader in a CreateBucket is the new bucket's record of imports, in base64.
	RecordHeader = "X-Ashlar-Import-Record"
	// RevisionHeader identifies a record in the response to its GET or PUT. A PUT with it fails with
	// PreconditionFailed if the record has changed. NoRevision stands for a bucket without a record.
	RevisionHeader = "X-Ashlar-Import-Revision"
	NoRevision     = "none"
	// ConfiguredHeader in the response to a GET of the record names the bucket's settings that no import writes.
	ConfiguredHeader = "X-Ashlar-Configured"
	// ClusterHeader in the response with ImportTarget, or in its denial, is the id of the cluster.
	ClusterHeader = "X-Ashlar-Cluster"
	// SpareUploadsHeader in a DeleteBucket makes it fail with BucketNotEmpty if a multipart upload is open.
	SpareUploadsHeader = "X-Ashlar-Spare-Uploads"
	// UndoPrefix begins the names of the buckets that keep what an import has removed. They get a
	// policy that admits only their creator and the root key, and are listed only for this prefix.
	UndoPrefix = "ashlar-import-undo-"
)

const (
	// ParameterDefaultLock sets store.Replica.DefaultLock.
	ParameterDefaultLock = "default-lock"
	// DefaultLockHeader comes with ImportHeader from gateways that know it.
	DefaultLockHeader = "X-Ashlar-Import-Default-Lock"
)

// FormatSource returns the text of store.Replica.Source.
func FormatSource(source uint64) string { return fmt.Sprintf("%016x", source) }

// AttributesDigest identifies the content headers and the user metadata of a version.
func AttributesDigest(a *store.Attributes) string {
	content := []string{a.ContentType, a.ContentEncoding, a.ContentDisposition, a.ContentLanguage, a.CacheControl, a.Expires, a.WebsiteRedirect}
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q %q", content, a.User))) // fmt sorts a map
}

// ImportTarget is what an import has to know of a cluster before it writes.
type ImportTarget struct {
	// UserID is the sender's aws:userid.
	UserID string `json:"user_id"`
	// MinIO says that the gateway accepts MinIO's forms.
	MinIO bool `json:"minio"`
	// Encrypts says that it has a key for SSE-S3, HasKMSKey that it has the key that was asked for.
	Encrypts  bool `json:"encrypts"`
	HasKMSKey bool `json:"has_kms_key"`
	// FreeBytes is how much user data still fits; nil if that is not known.
	FreeBytes *uint64 `json:"free_bytes"`
}
