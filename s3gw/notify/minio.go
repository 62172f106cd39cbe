package notify

import (
	"encoding/json"
	"strings"
)

// A rule can name its target by MinIO's ARN, arn:minio:sqs:REGION:ID:KIND. The target's name is then
// the id in lower case, with - for _, and the rule's events have MinIO's form.
//
// Such a rule is stored with our ARN, whose region is minio/REGION/ID. Older releases ignore the
// region of a stored rule, and so find its target too.

const minioRegion = "minio/"

// FromMinIO returns the stored form of an ARN of MinIO, and its region. ok is false for any other ARN.
func FromMinIO(arn string) (stored, region string, ok bool) {
	parts := strings.Split(arn, ":")
	if len(parts) != 6 || !strings.HasPrefix(arn, "arn:minio:sqs:") {
		return arn, "", false
	}
	region, id := parts[3], parts[4]
	name := strings.ReplaceAll(strings.ToLower(id), "_", "-")
	return "arn:ashlar:sqs:" + minioRegion + region + "/" + id + ":" + name + ":" + parts[5], region, true
}

// MinIOARN returns the ARN that the client gave if it was MinIO's, or else "".
func (r *Rule) MinIOARN() string {
	region, _, kind, _ := ParseARN(r.ARN)
	rest, ok := strings.CutPrefix(region, minioRegion)
	at := strings.LastIndexByte(rest, '/')
	if !ok || at < 0 {
		return ""
	}
	return "arn:minio:sqs:" + rest[:at] + ":" + rest[at+1:] + ":" + kind
}

// IsRead reports whether an event is one of those that MinIO has for reads. None of them happens here.
func IsRead(event string) bool { return strings.HasPrefix(event, "s3:ObjectAccessed:") }

// likeMinIO returns the message that MinIO's receivers expect.
func (e *Event) likeMinIO(r record) ([]byte, error) {
	r.Source, r.Name = "minio:s3", e.Name
	return json.Marshal(struct {
		EventName, Key string
		Records        []record
	}{e.Name, e.Bucket + "/" + e.Key, []record{r}})
}
