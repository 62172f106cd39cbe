package minioserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"ashlar/s3gw/s3"
)

// Private is the access of a bucket without a policy.
const Private = "private"

// Bucket is one to create.
type Bucket struct {
	Name string
	// Access is Private, "download", "upload" or "public". It is empty if MINIO_DEFAULT_BUCKETS does not list the bucket.
	Access string
	// Implied is set if the list has only the name.
	Implied bool
}

// Policy is nil for a private bucket.
func (b Bucket) Policy() []byte {
	actions, ok := anonymous[b.Access]
	if !ok {
		return nil
	}
	text, _ := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": []any{ // only strings
		allowEverybody(actions.bucket, b.Name), allowEverybody(actions.objects, b.Name+"/*"),
	}})
	return text
}

// AccessOf returns the Access whose Policy has exactly these bytes, or "" if somebody else has written them.
func AccessOf(bucket string, policy []byte) string {
	for _, access := range []string{Private, "download", "upload", "public"} {
		if bytes.Equal(policy, Bucket{Name: bucket, Access: access}.Policy()) {
			return access
		}
	}
	return ""
}

// anonymous has what everybody may do with a bucket and with its objects, by the names of `mc anonymous set`.
var anonymous = map[string]struct{ bucket, objects string }{
	"download": {"GetBucketLocation ListBucket", "GetObject"},
	"upload":   {"GetBucketLocation ListBucketMultipartUploads", "AbortMultipartUpload DeleteObject ListMultipartUploadParts PutObject"},
	"public":   {"GetBucketLocation ListBucket ListBucketMultipartUploads", "AbortMultipartUpload DeleteObject GetObject ListMultipartUploadParts PutObject"},
}

// readBuckets reads a list of NAME or NAME:ACCESS.
func (t *translation) readBuckets() error {
	for _, item := range splitList(t.variables.take("MINIO_DEFAULT_BUCKETS")) {
		name, access, _ := strings.Cut(item, ":")
		if _, err := s3.ParseBucket(name); err != nil {
			return fmt.Errorf("MINIO_DEFAULT_BUCKETS: %q is not a bucket name: want 3 to 63 lowercase letters, digits, dots and dashes", name)
		}
		bucket := Bucket{Name: name, Access: Private, Implied: access == ""}
		if _, ok := anonymous[access]; ok {
			bucket.Access = access
		} else if access != "" && access != "none" && access != Private {
			return fmt.Errorf("MINIO_DEFAULT_BUCKETS: %q: want none, download, upload or public after the colon", item)
		}
		t.Buckets = append(t.Buckets, bucket)
	}
	return nil
}

func allowEverybody(actions, resource string) map[string]any {
	var names []string
	for _, action := range strings.Fields(actions) {
		names = append(names, "s3:"+action)
	}
	return map[string]any{"Effect": "Allow", "Principal": map[string]any{"AWS": []string{"*"}}, "Action": names, "Resource": []string{"arn:aws:s3:::" + resource}}
}
