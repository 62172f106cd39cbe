package replicator

// What `ashlar import` asks of a gateway beside the actions of replication.
const (
	// ActionRemove is store.Store.RemoveImported. It is an action of its own, because an older
	// gateway would take ActionDelete with a new parameter for an unconditional delete.
	ActionRemove = "remove"
	// SubresourceImport is ImportTarget on the service, and on a bucket the record that imports keep there.
	SubresourceImport = "x-ashlar-import"
	// ParameterKMSKey asks for ImportTarget.HasKMSKey.
	ParameterKMSKey = "kms-key"
	// AuthorsHeader in a ListObjectVersions adds the elements Author and StoredId to each entry.
	AuthorsHeader = "X-Ashlar-Authors"
	// ImportProtocol is the value of ImportHeader from gateways that know all of these.
	ImportProtocol = "2"
)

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
