package s3gw

import (
	"context"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/s3gw/s3"
)

// operations are all that the models of S3 in botocore and in the SDK for Go have: method,
// path with the query that is always there, name.
const operations = `
DELETE /bucket/key?uploadId=1 AbortMultipartUpload
POST /bucket/key?uploadId=1 CompleteMultipartUpload
PUT /bucket/key CopyObject
PUT /bucket CreateBucket
POST /bucket?metadataConfiguration CreateBucketMetadataConfiguration
POST /bucket?metadataTable CreateBucketMetadataTableConfiguration
POST /bucket/key?uploads CreateMultipartUpload
GET /bucket?session CreateSession
DELETE /bucket DeleteBucket
DELETE /bucket?analytics&id=1 DeleteBucketAnalyticsConfiguration
DELETE /bucket?cors DeleteBucketCors
DELETE /bucket?encryption DeleteBucketEncryption
DELETE /bucket?intelligent-tiering&id=1 DeleteBucketIntelligentTieringConfiguration
DELETE /bucket?inventory&id=1 DeleteBucketInventoryConfiguration
DELETE /bucket?lifecycle DeleteBucketLifecycle
DELETE /bucket?metadataConfiguration DeleteBucketMetadataConfiguration
DELETE /bucket?metadataTable DeleteBucketMetadataTableConfiguration
DELETE /bucket?metrics&id=1 DeleteBucketMetricsConfiguration
DELETE /bucket?ownershipControls DeleteBucketOwnershipControls
DELETE /bucket?policy DeleteBucketPolicy
DELETE /bucket?replication DeleteBucketReplication
DELETE /bucket?tagging DeleteBucketTagging
DELETE /bucket?website DeleteBucketWebsite
DELETE /bucket/key DeleteObject
DELETE /bucket/key?annotation DeleteObjectAnnotation
DELETE /bucket/key?tagging DeleteObjectTagging
POST /bucket?delete DeleteObjects
DELETE /bucket?publicAccessBlock DeletePublicAccessBlock
GET /bucket?abac GetBucketAbac
GET /bucket?accelerate GetBucketAccelerateConfiguration
GET /bucket?acl GetBucketAcl
GET /bucket?analytics&id=1 GetBucketAnalyticsConfiguration
GET /bucket?cors GetBucketCors
GET /bucket?default-storage-class GetBucketDefaultStorageClass
GET /bucket?encryption GetBucketEncryption
GET /bucket?intelligent-tiering&id=1 GetBucketIntelligentTieringConfiguration
GET /bucket?inventory&id=1 GetBucketInventoryConfiguration
GET /bucket?lifecycle GetBucketLifecycle
GET /bucket?lifecycle GetBucketLifecycleConfiguration
GET /bucket?location GetBucketLocation
GET /bucket?logging GetBucketLogging
GET /bucket?metadataConfiguration GetBucketMetadataConfiguration
GET /bucket?metadataTable GetBucketMetadataTableConfiguration
GET /bucket?metrics&id=1 GetBucketMetricsConfiguration
GET /bucket?notification GetBucketNotification
GET /bucket?notification GetBucketNotificationConfiguration
GET /bucket?ownershipControls GetBucketOwnershipControls
GET /bucket?policy GetBucketPolicy
GET /bucket?policyStatus GetBucketPolicyStatus
GET /bucket?replication GetBucketReplication
GET /bucket?requestPayment GetBucketRequestPayment
GET /bucket?tagging GetBucketTagging
GET /bucket?versioning GetBucketVersioning
GET /bucket?website GetBucketWebsite
GET /bucket/key GetObject
GET /bucket/key?acl GetObjectAcl
GET /bucket/key?annotation GetObjectAnnotation
GET /bucket/key?attributes GetObjectAttributes
GET /bucket/key?legal-hold GetObjectLegalHold
GET /bucket?object-lock GetObjectLockConfiguration
GET /bucket/key?retention GetObjectRetention
GET /bucket/key?tagging GetObjectTagging
GET /bucket/key?torrent GetObjectTorrent
GET /bucket/key?part&partNumber=1&uploadId=1 GetPart
GET /bucket?publicAccessBlock GetPublicAccessBlock
HEAD /bucket HeadBucket
HEAD /bucket/key HeadObject
GET /bucket?analytics ListBucketAnalyticsConfigurations
GET /bucket?intelligent-tiering ListBucketIntelligentTieringConfigurations
GET /bucket?inventory ListBucketInventoryConfigurations
GET /bucket?metrics ListBucketMetricsConfigurations
GET / ListBuckets
GET / ListDirectoryBuckets
GET /bucket?uploads ListMultipartUploads
GET /bucket/key?annotation ListObjectAnnotations
GET /bucket?versions ListObjectVersions
GET /bucket ListObjects
GET /bucket?list-type=2 ListObjectsV2
GET /bucket/key?uploadId=1 ListParts
PUT /bucket?abac PutBucketAbac
PUT /bucket?accelerate PutBucketAccelerateConfiguration
PUT /bucket?acl PutBucketAcl
PUT /bucket?analytics&id=1 PutBucketAnalyticsConfiguration
PUT /bucket?cors PutBucketCors
PUT /bucket?default-storage-class PutBucketDefaultStorageClass
PUT /bucket?encryption PutBucketEncryption
PUT /bucket?intelligent-tiering&id=1 PutBucketIntelligentTieringConfiguration
PUT /bucket?inventory&id=1 PutBucketInventoryConfiguration
PUT /bucket?lifecycle PutBucketLifecycle
PUT /bucket?lifecycle PutBucketLifecycleConfiguration
PUT /bucket?logging PutBucketLogging
PUT /bucket?metrics&id=1 PutBucketMetricsConfiguration
PUT /bucket?notification PutBucketNotification
PUT /bucket?notification PutBucketNotificationConfiguration
PUT /bucket?ownershipControls PutBucketOwnershipControls
PUT /bucket?policy PutBucketPolicy
PUT /bucket?replication PutBucketReplication
PUT /bucket?requestPayment PutBucketRequestPayment
PUT /bucket?tagging PutBucketTagging
PUT /bucket?versioning PutBucketVersioning
PUT /bucket?website PutBucketWebsite
PUT /bucket/key PutObject
PUT /bucket/key?acl PutObjectAcl
PUT /bucket/key?annotation PutObjectAnnotation
PUT /bucket/key?legal-hold PutObjectLegalHold
PUT /bucket?object-lock PutObjectLockConfiguration
PUT /bucket/key?retention PutObjectRetention
PUT /bucket/key?tagging PutObjectTagging
PUT /bucket?publicAccessBlock PutPublicAccessBlock
PUT /bucket/key?renameObject RenameObject
POST /bucket/key?restore RestoreObject
POST /bucket/key?select&select-type=2 SelectObjectContent
PUT /bucket?metadataAnnotationTable UpdateBucketMetadataAnnotationTableConfiguration
PUT /bucket?metadataInventoryTable UpdateBucketMetadataInventoryTableConfiguration
PUT /bucket?metadataJournalTable UpdateBucketMetadataJournalTableConfiguration
PUT /bucket/key?encryption UpdateObjectEncryption
PUT /bucket/key?partNumber=1&uploadId=1 UploadPart
PUT /bucket/key?partNumber=1&uploadId=1 UploadPartCopy
POST /WriteGetObjectResponse WriteGetObjectResponse
`

// renamed are operations that have the route of another one.
var renamed = map[string]string{
	"GetBucketLifecycle": "GetBucketLifecycleConfiguration", "PutBucketLifecycle": "PutBucketLifecycleConfiguration",
	"GetBucketNotification": "GetBucketNotificationConfiguration", "PutBucketNotification": "PutBucketNotificationConfiguration",
	"ListDirectoryBuckets":            "ListBuckets",
	"GetBucketAnalyticsConfiguration": "ListBucketAnalyticsConfigurations", "GetBucketInventoryConfiguration": "ListBucketInventoryConfigurations",
	"GetBucketMetricsConfiguration": "ListBucketMetricsConfigurations", "GetBucketIntelligentTieringConfiguration": "ListBucketIntelligentTieringConfigurations",
}

// routeOrCode returns the operation that a request is routed to, or the error code with which it is
// rejected.
func (g *gateway) routeOrCode(t *testing.T, method, target string, copying bool) string {
	t.Helper()
	r, err := http.NewRequest(method, "http://h"+target, nil)
	if err != nil {
		t.Fatal(err)
	}
	if copying {
		r.Header.Set("X-Amz-Copy-Source", "bucket/other")
	}
	c := &call{s: g.server, r: r, ctx: context.Background()}
	if c.query, err = parseQuery(r); err == nil {
		if err = c.parseTarget(); err == nil {
			c.route, err = g.server.routes.find(c)
		}
	}
	if err != nil {
		return s3.Classify(err).Code.String()
	}
	return c.route.op
}

// TestNoOperationBecomesAnother: what S3 can be asked for is done or rejected, and nothing that a program
// adds to the query changes that.
func TestNoOperationBecomesAnother(t *testing.T) {
	const noise = "v2&customer_id=7&_=1700000000&Content-Type=text%2Fhtml&Cache-Control=no-store&Content-MD5=x&response-content-type=a%2Fb&x-id=GetObject&="
	g := start(t)
	served := 0
	for _, line := range strings.Split(strings.TrimSpace(operations), "\n") {
		f := strings.Fields(line)
		method, target, name := f[0], f[1], f[2]
		want := name
		if to := renamed[name]; to != "" {
			want = to
		}
		got := g.routeOrCode(t, method, target, strings.Contains(name, "Copy"))
		switch got {
		case want:
			served++
		case "NotImplemented":
		case "InvalidBucketName": // the one that has the place of a bucket
			if name != "WriteGetObjectResponse" {
				t.Errorf("%s: %s", line, got)
			}
		default:
			t.Errorf("%s: taken for %s", line, got)
		}
		more := target + "?" + noise
		if strings.Contains(target, "?") {
			more = target + "&" + noise
		}
		if again := g.routeOrCode(t, method, more, strings.Contains(name, "Copy")); again != got {
			t.Errorf("%s: %s, but %s with parameters that S3 does not know", line, got, again)
		}
	}
	if served < 70 {
		t.Errorf("%d operations are served", served)
	}
}

// TestPartIsAnApplicationsParameter: only GetPart gives the word a meaning.
func TestPartIsAnApplicationsParameter(t *testing.T) {
	g := start(t)
	for method, want := range map[string]string{"GET": "GetObject", "HEAD": "HeadObject", "PUT": "PutObject", "DELETE": "DeleteObject"} {
		if got := g.routeOrCode(t, method, "/bucket/key?part=2", false); got != want {
			t.Errorf("%s is taken for %s", method, got)
		}
	}
}

// TestOperationsAreComplete: an operation that a new SDK brings is to be looked at before
// its subresource is taken for a parameter that says nothing.
func TestOperationsAreComplete(t *testing.T) {
	client := reflect.TypeOf(&awss3.Client{})
	known, seen := strings.Fields(operations), 0
	for i := range client.NumMethod() {
		m := client.Method(i)
		if m.Type.NumIn() != 4 || !m.Type.IsVariadic() {
			continue
		}
		seen++
		if !slices.Contains(known, m.Name) {
			t.Errorf("%s is not in the table: add it, and its subresource to subresources", m.Name)
		}
	}
	if seen < 100 {
		t.Errorf("the SDK has %d operations", seen)
	}
}
