package notify

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"time"
)

// Event is what happened to a version of an object, or a Test, which is about a bucket
// alone.
type Event struct {
	Name string
	At   time.Time
	// Rule is the id of the rule by which it is told.
	Rule string
	// Owner is whose the bucket is.
	Bucket, Owner, Key string
	// Version and ETag are empty, and Bytes is zero, where they mean nothing.
	Version, ETag string
	Bytes         uint64
	// Principal did it, in a request from Source with the id Request to Host.
	Principal, Source, Request, Host string
	// ID is the same whenever the event is sent, and of no other event.
	ID string
	// Sequence grows from event to event of a key, within one Generation.
	Sequence uint64
	// Generation grows with each recovery of the metadata; 0 before the first.
	Generation uint64
	// AuditRecords, if set, are sent instead: JSON objects, separated by commas.
	AuditRecords string
	// MinIO sends it in MinIO's form.
	MinIO bool
}

// sequencer is longer after a recovery. The F keeps it greater for receivers that compare strings
// without padding. Events that were queued at the recovery may have one Sequence, so the time of
// the ID follows.
func (e *Event) sequencer() string {
	if e.Generation == 0 {
		return fmt.Sprintf("%016X", e.Sequence)
	}
	return fmt.Sprintf("F%015X%016X%016.16s", e.Generation, e.Sequence, strings.ToUpper(e.ID))
}

// emptyETag is what S3 tells of a new delete marker: the MD5 of nothing.
const emptyETag = "d41d8cd98f00b204e9800998ecf8427e"

type (
	principal struct {
		ID string `json:"principalId"`
	}
	object struct {
		Key       string  `json:"key"`
		Bytes     *uint64 `json:"size,omitempty"`
		ETag      string  `json:"eTag,omitempty"`
		Version   string  `json:"versionId,omitempty"`
		Sequencer string  `json:"sequencer,omitempty"`
	}
	bucket struct {
		Name  string    `json:"name"`
		Owner principal `json:"ownerIdentity"`
		ARN   string    `json:"arn"`
	}
	s3Part struct {
		Schema string `json:"s3SchemaVersion"`
		Rule   string `json:"configurationId"`
		Bucket bucket `json:"bucket"`
		Object object `json:"object"`
	}
	record struct {
		Version  string            `json:"eventVersion"`
		Source   string            `json:"eventSource"`
		Region   string            `json:"awsRegion"`
		Time     string            `json:"eventTime"`
		Name     string            `json:"eventName"`
		User     principal         `json:"userIdentity"`
		Request  map[string]string `json:"requestParameters"`
		Response map[string]string `json:"responseElements"`
		S3       s3Part            `json:"s3"`
	}
	test struct {
		Service string
		Event   string
		Time    string
		Bucket  string
		Request string `json:"RequestId"`
		Host    string `json:"HostId"`
	}
)

// Record returns the message that a target gets: one record, in the form of S3's, or
// what S3 sends as a test.
func (e *Event) Record(region string) ([]byte, error) {
	if e.AuditRecords != "" {
		return []byte(`{"AuditRecords":[` + e.AuditRecords + `]}`), nil
	}
	at := e.At.UTC().Format("2006-01-02T15:04:05.000Z")
	if e.Name == Test {
		return json.Marshal(test{"Amazon S3", e.Name, at, e.Bucket, e.Request, e.Host})
	}
	r := record{
		Version: "2.1", Source: "aws:s3", Region: region, Time: at,
		Name: strings.TrimPrefix(e.Name, "s3:"), User: principal{e.Principal},
		Request:  map[string]string{"sourceIPAddress": e.Source},
		Response: map[string]string{"x-amz-request-id": e.Request, "x-amz-id-2": e.Host},
		S3: s3Part{
			Schema: "1.0", Rule: e.Rule,
			Bucket: bucket{e.Bucket, principal{e.Owner}, "arn:aws:s3:::" + e.Bucket},
			Object: object{Key: escapeKey(e.Key), ETag: e.ETag, Version: e.Version, Sequencer: e.sequencer()},
		},
	}
	e.likeS3(&r)
	if e.MinIO {
		return e.likeMinIO(r)
	}
	return json.Marshal(map[string][]record{"Records": {r}})
}

// likeS3 gives a record the version that S3 has for such an event, and the fields.
func (e *Event) likeS3(r *record) {
	o := &r.S3.Object
	switch e.Name {
	case TagsPut, TagsDeleted, ACLPut:
		r.Version, o.Sequencer = "2.3", "" // the object itself is the same
	case MarkerCreated:
		o.ETag = emptyETag
	case ExpiredByMarker:
		r.Version, o.ETag = "2.3", emptyETag
	case Expired:
		r.Version = "2.3"
	case Delete:
	default:
		o.Bytes = &e.Bytes
	}
}

// escapeKey writes a key as S3 does in its records: like a form, but for slashes.
func escapeKey(key string) string {
	return strings.ReplaceAll(url.QueryEscape(key), "%2F", "/")
}
