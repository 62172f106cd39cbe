package s3gw

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// objectFates are the fates of the members of operations on objects.
var objectFates = map[string]fates{
	"PutObject": joined(ofWrites, bodies, ofACLs, fates{
		"IfMatch": rejects("NoSuchKey", "x"), "IfNoneMatch": judged("TestConditionalWrites"), "WriteOffsetBytes": refused("NotImplemented"),
	}),
	"CopyObject": joined(ofWrites, ofSources, ofACLs, fates{
		"IfMatch": rejects("NoSuchKey", "x"), "IfNoneMatch": judged("TestCopyOntoItself"), "AnnotationDirective": rejects("NotImplemented", "MERGE"),
		"MetadataDirective": rejects("InvalidArgument", "MAYBE"), "TaggingDirective": rejects("InvalidArgument", "MAYBE"),
	}),
	"CreateMultipartUpload": joined(ofWrites, ofACLs, fates{"ChecksumType": rejects("InvalidRequest", "COMPOSITE")}),
	"UploadPart":            joined(bodies, ofParts, customersKey),
	"UploadPartCopy":        joined(ofSources, ofParts, customersKey, fates{"CopySourceRange": rejects("InvalidArgument", "x")}),
	"CompleteMultipartUpload": joined(ofUploads, customersKey, checksums("", "InvalidRequest"), checksums("MultipartUpload.Parts.", "InvalidArgument"), fates{
		"ChecksumType": rejects("InvalidRequest", "COMPOSITE"), "MpuObjectSize": rejects("InvalidRequest", 99),
		"IfMatch": rejects("NoSuchKey", "x"), "IfNoneMatch": judged("TestConditionsOfUploads"),
		"MultipartUpload.Parts.ETag": rejects("InvalidPart", "x"), "MultipartUpload.Parts.PartNumber": rejects("InvalidPart", 7),
	}),
	"AbortMultipartUpload": joined(ofUploads, fates{"IfMatchInitiatedTime": refused("PreconditionFailed")}),
	"ListParts": joined(ofUploads, fates{
		"MaxParts": rejects("InvalidArgument", -1), "PartNumberMarker": rejects("InvalidArgument", "x"),
		"SSECustomerAlgorithm": noContent, "SSECustomerKey": noContent, "SSECustomerKeyMD5": noContent,
	}),

	"GetObject": ofReads, "HeadObject": ofReads,
	"GetObjectAttributes": joined(customersKey, fates{
		"MaxParts": rejects("InvalidArgument", -1), "ObjectAttributes": rejects("InvalidArgument", "Mood"), "PartNumberMarker": rejects("InvalidArgument", "x"),
	}),
	"DeleteObject": {
		"BypassGovernanceRetention": judged("TestBypassNeedsItsRight"), "MFA": noMFA,
		"IfMatch": rejects("PreconditionFailed", "x"), "IfMatchLastModifiedTime": refused("PreconditionFailed"), "IfMatchSize": rejects("PreconditionFailed", 99),
	},
	"DeleteObjects": {
		"BypassGovernanceRetention": judged("TestBypassNeedsItsRight"), "MFA": noMFA, "Delete.Quiet": judged("TestMultiDelete"),
		"Delete.Objects.Key": judged("TestMultiDelete"), "Delete.Objects.VersionId": judged("TestVersionsThatAreNone"),
		"Delete.Objects.ETag": judged("TestConditionsOfBatches"), "Delete.Objects.Size": judged("TestConditionsOfBatches"), "Delete.Objects.LastModifiedTime": judged("TestConditionsOfBatches"),
	},

	"ListObjects":   joined(ofListings, restored, fates{"Marker": judged("TestListing"), "MaxKeys": rejects("InvalidArgument", -1)}),
	"ListObjectsV2": joined(ofListings, restored, fates{"ContinuationToken": rejects("InvalidArgument", "x"), "StartAfter": judged("TestListing"), "FetchOwner": judged("TestListingDocument"), "MaxKeys": rejects("InvalidArgument", -1)}),
	"ListObjectVersions": joined(ofListings, restored, fates{
		"KeyMarker": judged("TestVersionsOverHTTP"), "VersionIdMarker": rejects("InvalidArgument", "x"), "MaxKeys": rejects("InvalidArgument", -1),
	}),
	"ListMultipartUploads": joined(ofListings, fates{
		"KeyMarker": judged("TestMinIOAnswers"), "UploadIdMarker": judged("TestRefusedNames"), "MaxUploads": rejects("InvalidArgument", -1),
	}),

	"PutObjectAcl":       joined(ofACLs, fates{"GrantWrite": judged("TestACLs"), "AccessControlPolicy": judged("TestACLs")}),
	"PutObjectTagging":   {"Tagging": kept("GetObjectTagging")},
	"PutObjectLegalHold": {"LegalHold.Status": kept("GetObjectLegalHold")},
	"PutObjectRetention": {
		"BypassGovernanceRetention": judged("TestObjectLockOverHTTP"), "Retention.Mode": kept("GetObjectRetention"), "Retention.RetainUntilDate": kept("GetObjectRetention"),
		"Retention.EventHold": refused("NotImplemented"), "Retention.EventHoldDuration": refused("NotImplemented"),
	},
}

// undecidedObjects are operations whose members nobody has classified yet.
var undecidedObjects []string

var (
	noMFA     = harmless("nothing can be made to need it")
	noContent = harmless("parts are listed without their content")
)

// ofWrites are what a request can say of the object that it makes.
var ofWrites = joined(customersKey, fates{
	"CacheControl": judged("TestWritesKeepWhatTheySay"), "ContentDisposition": judged("TestWritesKeepWhatTheySay"), "ContentEncoding": judged("TestWritesKeepWhatTheySay"),
	"ContentLanguage": judged("TestWritesKeepWhatTheySay"), "ContentType": judged("TestWritesKeepWhatTheySay"), "Expires": judged("TestWritesKeepWhatTheySay"),
	"Metadata": judged("TestWritesKeepWhatTheySay"), "Tagging": judged("TestWritesKeepWhatTheySay"), "WebsiteRedirectLocation": judged("TestWritesKeepWhatTheySay"),
	"StorageClass":                    rejects("InvalidStorageClass", "OUTPOSTS"),
	"ObjectLockMode":                  rejects("InvalidArgument", "GOVERNANCE"), // without a date
	"ObjectLockRetainUntilDate":       refused("InvalidArgument"),               // without a mode
	"ObjectLockLegalHoldStatus":       rejects("InvalidRequest", "ON"),          // without object lock
	"ObjectLockEventHold":             refused("NotImplemented"),
	"ObjectLockEventHoldDurationDays": refused("NotImplemented"), "ObjectLockEventHoldDurationYears": refused("NotImplemented"),
	"ServerSideEncryption": rejects("InvalidArgument", "rot13"), "SSEKMSKeyId": refused("InvalidArgument"),
	"SSEKMSEncryptionContext": refused("NotImplemented"), "BucketKeyEnabled": judged("TestBucketKeyIsReported"),
})

// ofReads are the members of GetObject, and of HeadObject, which evaluates and returns the same.
var ofReads = joined(customersKey, fates{
	"IfMatch": rejects("PreconditionFailed", "x"), "IfNoneMatch": judged("TestReads"), "IfModifiedSince": judged("TestReads"), "IfUnmodifiedSince": judged("TestReads"),
	"Range": rejects("InvalidRange", "bytes=99-"), "PartNumber": rejects("InvalidPartNumber", 7), "ChecksumMode": judged("TestDefaultChecksum"),
	"ResponseCacheControl": judged("TestReadsRespondAsAsked"), "ResponseContentDisposition": judged("TestReadsRespondAsAsked"), "ResponseContentEncoding": judged("TestReadsRespondAsAsked"),
	"ResponseContentLanguage": judged("TestReadsRespondAsAsked"), "ResponseContentType": judged("TestReadsRespondAsAsked"), "ResponseExpires": judged("TestReadsRespondAsAsked"),
})

var ofListings = fates{
	"Delimiter": judged("TestListing"), "Prefix": judged("TestListing"), "EncodingType": rejects("InvalidArgument", "x"),
}

// restored is what a listing may tell besides.
var restored = fates{"OptionalObjectAttributes": harmless("they tell of restored archives, and nothing is archived")}

var (
	ofUploads = fates{"UploadId": rejects("NoSuchUpload", "x")}
	ofParts   = joined(ofUploads, fates{"PartNumber": rejects("InvalidArgument", 10_001)})
)

// customersKey is of SSE-C: half of it is rejected, and so is another one than the object's.
var customersKey = fates{
	"SSECustomerAlgorithm": rejects("InvalidArgument", "AES256"), "SSECustomerKey": refused("InvalidArgument"), "SSECustomerKeyMD5": refused("InvalidArgument"),
}

var ofACLs = fates{
	"ACL": judged("TestACLs"), "GrantFullControl": judged("TestACLs"), "GrantRead": judged("TestACLs"), "GrantReadACP": judged("TestACLs"), "GrantWriteACP": judged("TestACLs"),
}

var ofSources = fates{
	"CopySource": rejects("NoSuchKey", "bucket/none"), "ExpectedSourceBucketOwner": rejects("AccessDenied", "999999999999"),
	"CopySourceIfMatch": rejects("PreconditionFailed", "x"), "CopySourceIfNoneMatch": judged("TestCopy"),
	"CopySourceIfModifiedSince": judged("TestCopySources"), "CopySourceIfUnmodifiedSince": judged("TestCopySources"),
	"CopySourceSSECustomerAlgorithm": rejects("InvalidArgument", "AES256"), "CopySourceSSECustomerKey": refused("InvalidArgument"), "CopySourceSSECustomerKeyMD5": refused("InvalidArgument"),
}

var bodies = joined(checksums("", "InvalidRequest"), fates{"Body": judged("TestObjectRoundTrip"), "ContentLength": judged("TestLengths")})

// checksums are the members that hold one, below a prefix; an invalid one is rejected.
func checksums(prefix, code string) fates {
	list := fates{}
	for _, name := range strings.Fields("CRC32 CRC32C CRC64NVME MD5 SHA1 SHA256 SHA512 XXHASH128 XXHASH3 XXHASH64") {
		list[prefix+"Checksum"+name] = rejects(code, "x")
	}
	return list
}

func joined(lists ...fates) fates {
	all := fates{}
	for _, list := range lists {
		maps.Copy(all, list)
	}
	return all
}

// withObject returns what makes a sample of a request that finds an object.
func withObject[In any](change func(t *testing.T, g *gateway, in *In)) func(*testing.T, *gateway) []any {
	return func(t *testing.T, g *gateway) []any {
		g.ask(t, "PUT", "/bucket/key", "content", nil, 200)
		in := new(In)
		if change != nil {
			change(t, g, in)
		}
		return []any{in}
	}
}

// lockedObject makes an object in a bucket with object lock.
func (g *gateway) lockedObject(t *testing.T) {
	g.ask(t, "PUT", "/locked", "", fields{"X-Amz-Bucket-Object-Lock-Enabled": "true"}, 200)
	g.ask(t, "PUT", "/locked/key", "content", nil, 200)
}

func init() {
	// Each sample has strings of its own: they are changed.
	bucket, key, source := func() *string { return aws.String("bucket") }, func() *string { return aws.String("key") }, func() *string { return aws.String("bucket/key") }
	upload := func(t *testing.T, g *gateway) (id *string, etag string) {
		up, parts := g.newUpload(t, "/bucket/key", nil, "part")
		return &up, between(parts[0], "<ETag>", "</ETag>")
	}
	maps.Copy(samples, map[string]func(*testing.T, *gateway) []any{
		"PutObject": func(*testing.T, *gateway) []any {
			return []any{&awss3.PutObjectInput{Bucket: bucket(), Key: aws.String("new"), Body: strings.NewReader("x")}}
		},
		"CopyObject": withObject(func(_ *testing.T, _ *gateway, in *awss3.CopyObjectInput) {
			in.Bucket, in.Key, in.CopySource = bucket(), aws.String("new"), source()
		}),
		"UploadPart": func(t *testing.T, g *gateway) []any {
			id, _ := upload(t, g)
			return []any{&awss3.UploadPartInput{Bucket: bucket(), Key: key(), UploadId: id, PartNumber: aws.Int32(1), Body: strings.NewReader("x")}}
		},
		"UploadPartCopy": withObject(func(t *testing.T, g *gateway, in *awss3.UploadPartCopyInput) {
			in.UploadId, _ = upload(t, g)
			in.Bucket, in.Key, in.PartNumber, in.CopySource = bucket(), key(), aws.Int32(1), source()
		}),
		"CompleteMultipartUpload": func(t *testing.T, g *gateway) []any {
			id, etag := upload(t, g)
			return []any{&awss3.CompleteMultipartUploadInput{Bucket: bucket(), Key: key(), UploadId: id,
				MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: aws.Int32(1), ETag: &etag}}}}}
		},
		"AbortMultipartUpload": func(t *testing.T, g *gateway) []any {
			id, _ := upload(t, g)
			return []any{&awss3.AbortMultipartUploadInput{Bucket: bucket(), Key: key(), UploadId: id}}
		},
		"ListParts": func(t *testing.T, g *gateway) []any {
			id, _ := upload(t, g)
			return []any{&awss3.ListPartsInput{Bucket: bucket(), Key: key(), UploadId: id}}
		},
		"GetObject":    withObject(func(_ *testing.T, _ *gateway, in *awss3.GetObjectInput) { in.Bucket, in.Key = bucket(), key() }),
		"HeadObject":   withObject(func(_ *testing.T, _ *gateway, in *awss3.HeadObjectInput) { in.Bucket, in.Key = bucket(), key() }),
		"DeleteObject": withObject(func(_ *testing.T, _ *gateway, in *awss3.DeleteObjectInput) { in.Bucket, in.Key = bucket(), key() }),
		"GetObjectAttributes": withObject(func(_ *testing.T, _ *gateway, in *awss3.GetObjectAttributesInput) {
			in.Bucket, in.Key, in.ObjectAttributes = bucket(), key(), []types.ObjectAttributes{types.ObjectAttributesEtag}
		}),
		"DeleteObjects": withObject(func(_ *testing.T, _ *gateway, in *awss3.DeleteObjectsInput) {
			in.Bucket, in.Delete = bucket(), &types.Delete{Objects: []types.ObjectIdentifier{{Key: key()}}}
		}),
		"PutObjectLegalHold": func(t *testing.T, g *gateway) []any {
			g.lockedObject(t)
			return []any{&awss3.PutObjectLegalHoldInput{Bucket: aws.String("locked"), Key: key(), LegalHold: &types.ObjectLockLegalHold{Status: types.ObjectLockLegalHoldStatusOn}}}
		},
		"PutObjectRetention": func(t *testing.T, g *gateway) []any {
			g.lockedObject(t)
			return []any{&awss3.PutObjectRetentionInput{Bucket: aws.String("locked"), Key: key(), Retention: &types.ObjectLockRetention{
				Mode: types.ObjectLockRetentionModeGovernance, RetainUntilDate: aws.Time(time.Now().UTC().Add(time.Hour).Truncate(time.Second))}}}
		},
		"PutObjectTagging": withObject(func(_ *testing.T, _ *gateway, in *awss3.PutObjectTaggingInput) {
			in.Bucket, in.Key, in.Tagging = bucket(), key(), &types.Tagging{TagSet: []types.Tag{{Key: aws.String("a"), Value: aws.String("b")}}}
		}),
	})
}
