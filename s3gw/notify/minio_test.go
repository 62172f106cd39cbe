package notify

import (
	"strings"
	"testing"
)

func TestARNOfMinIO(t *testing.T) {
	for arn, target := range map[string]string{"arn:minio:sqs::_:webhook": "-", "arn:minio:sqs:eu-west-1:MY_HOOK:kafka": "my-hook"} {
		stored, _, _ := FromMinIO(arn)
		if r := (Rule{ARN: stored}); r.Target() != target || r.MinIOARN() != arn {
			t.Errorf("%s is stored as %s", arn, stored)
		}
	}
	if r := (Rule{ARN: ARN("lake", "webhook")}); r.MinIOARN() != "" {
		t.Error(r.MinIOARN())
	}
}

func TestRecordOfMinIO(t *testing.T) {
	doc, err := (&Event{Name: Put, Bucket: "photos", Key: "a b", MinIO: true}).Record("us-east-1")
	for _, part := range []string{`"EventName":"s3:ObjectCreated:Put"`, `"Key":"photos/a b"`, `"eventName":"s3:ObjectCreated:Put"`, `"key":"a+b"`} {
		if !strings.Contains(string(doc), part) {
			t.Errorf("%s is missing in %s: %v", part, doc, err)
		}
	}
}
