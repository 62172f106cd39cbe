package minioserver

import (
	"encoding/json"
	"fmt"
	"strings"

	"ashlar/s3gw/s3"
)

// Bucket is one to create. Policy is nil for a private one.
type Bucket struct {
	Name   string
	Policy []byte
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
		bucket := Bucket{Name: name}
		if actions, ok := anonymous[access]; ok {
			bucket.Policy, _ = json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": []any{ // only strings
				allowEverybody(actions.bucket, name), allowEverybody(actions.objects, name+"/*"),
			}})
		} else if access != "" && access != "none" && access != "private" {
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
