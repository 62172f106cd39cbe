package s3gw

import (
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// bucketFates are the fates of the members of operations on buckets.
var bucketFates = map[string]fates{
	"CreateBucket": {
		"ACL":              judged("TestACLs"),
		"GrantFullControl": judged("TestACLs"), "GrantRead": judged("TestACLs"), "GrantReadACP": judged("TestACLs"),
		"GrantWrite": judged("TestACLs"), "GrantWriteACP": judged("TestACLs"),
		"CreateBucketConfiguration.LocationConstraint": rejects("InvalidLocationConstraint", "eu-west-1"),
		"CreateBucketConfiguration.Tags":               judged("TestTagging"),
		"CreateBucketConfiguration.Bucket":             refused("NotImplemented"),
		"CreateBucketConfiguration.Location":           refused("NotImplemented"),
		"BucketNamespace":                              rejects("NotImplemented", "account-regional"),
		"ObjectLockEnabledForBucket":                   judged("TestObjectLockOverHTTP"),
		"ObjectOwnership":                              rejects("InvalidArgument", "Nobody"),
	},
	"ListBuckets": {
		"BucketRegion": judged("TestBuckets"), "ContinuationToken": rejects("InvalidArgument", "x"),
		"MaxBuckets": rejects("InvalidArgument", -1), "Prefix": judged("TestBuckets"),
	},
	"PutBucketAcl": {
		"ACL":              judged("TestACLs"),
		"GrantFullControl": judged("TestACLs"), "GrantRead": judged("TestACLs"), "GrantReadACP": judged("TestACLs"),
		"GrantWrite": judged("TestACLs"), "GrantWriteACP": judged("TestACLs"), "AccessControlPolicy": judged("TestACLs"),
	},
	"PutBucketCors":              {"CORSConfiguration": kept("GetBucketCors")},
	"PutBucketOwnershipControls": {"OwnershipControls": kept("GetBucketOwnershipControls")},
	"PutBucketPolicy": {
		"Policy": kept("GetBucketPolicy"), "ConfirmRemoveSelfBucketAccess": judged("TestWhoMayDoWhat"),
	},
	"PutBucketTagging": {"Tagging": kept("GetBucketTagging")},
	"PutBucketVersioning": {
		"MFA":                               harmless("MFADelete, which needs it, is refused"),
		"VersioningConfiguration.Status":    kept("GetBucketVersioning"),
		"VersioningConfiguration.MFADelete": rejects("NotImplemented", "Enabled"),
	},
	"PutBucketWebsite":     {"WebsiteConfiguration": kept("GetBucketWebsite")},
	"PutPublicAccessBlock": {"PublicAccessBlockConfiguration": kept("GetPublicAccessBlock")},
	"PutBucketNotificationConfiguration": {
		"NotificationConfiguration": judged("TestNotificationDocuments"), "SkipDestinationValidation": judged("TestTargetsAreDeclaredWell"),
	},
	"PutBucketReplication": {
		"ReplicationConfiguration": judged("TestReplicationDocuments"), "Token": harmless("locked buckets can be replicated without one"),
	},
	"PutBucketEncryption": {"ServerSideEncryptionConfiguration": kept("GetBucketEncryption")},
	"PutBucketLifecycleConfiguration": {
		"LifecycleConfiguration":                                    kept("GetBucketLifecycleConfiguration"),
		"LifecycleConfiguration.Rules.Transitions":                  refused("NotImplemented"),
		"LifecycleConfiguration.Rules.NoncurrentVersionTransitions": refused("NotImplemented"),
		"TransitionDefaultMinimumObjectSize":                        kept("GetBucketLifecycleConfiguration"),
	},
	"PutBucketRequestPayment":            {"RequestPaymentConfiguration": kept("GetBucketRequestPayment")},
	"PutBucketAbac":                      {"AbacStatus": kept("GetBucketAbac")},
	"DeleteBucketAnalyticsConfiguration": {"Id": harmless(noneIsThere)}, "ListBucketAnalyticsConfigurations": {"ContinuationToken": harmless(noneIsThere)},
	"DeleteBucketInventoryConfiguration": {"Id": judged("TestInventoryConfigurations")}, "ListBucketInventoryConfigurations": {"ContinuationToken": refused("InvalidArgument")},
	"PutBucketInventoryConfiguration": {
		"Id": judged("TestInventoryRejections"), "InventoryConfiguration": judged("TestInventoryConfigurations"),
	},
	"DeleteBucketMetricsConfiguration": {"Id": harmless(noneIsThere)}, "ListBucketMetricsConfigurations": {"ContinuationToken": harmless(noneIsThere)},
	"DeleteBucketIntelligentTieringConfiguration": {"Id": harmless(noneIsThere)}, "ListBucketIntelligentTieringConfigurations": {"ContinuationToken": harmless(noneIsThere)},
	"PutBucketLogging": {"BucketLoggingStatus": kept("GetBucketLogging"), "BucketLoggingStatus.LoggingEnabled.TargetGrants": refused("NotImplemented")},
	"PutObjectLockConfiguration": {"ObjectLockConfiguration": kept("GetObjectLockConfiguration"),
		"ObjectLockConfiguration.Rule.DefaultRetention.DefaultEventHold": refused("NotImplemented"), "Token": harmless("object lock can be enabled without one")},
}

const noneIsThere = "there are no configurations to choose from"

// samples are good requests, of operations that need more than a bucket and a key. Each is built for each
// use. Together they have every member that is kept.
var samples = map[string]func(t *testing.T, g *gateway) []any{
	"PutBucketReplication": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketReplicationInput{Bucket: aws.String("bucket"), ReplicationConfiguration: &types.ReplicationConfiguration{
			Role: aws.String(""), Rules: []types.ReplicationRule{{Status: "Enabled", Destination: &types.Destination{Bucket: aws.String("arn:aws:s3:::bucket")}}},
		}}}
	},
	"CreateBucket": func(*testing.T, *gateway) []any {
		return []any{&awss3.CreateBucketInput{Bucket: aws.String("made"), CreateBucketConfiguration: &types.CreateBucketConfiguration{
			Tags: []types.Tag{{Key: aws.String("a"), Value: aws.String("b")}}}}}
	},
	"PutBucketCors": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketCorsInput{Bucket: aws.String("bucket"), CORSConfiguration: &types.CORSConfiguration{CORSRules: []types.CORSRule{{
			ID: aws.String("one"), AllowedHeaders: []string{"*"}, AllowedMethods: []string{"GET", "PUT"}, AllowedOrigins: []string{"https://a.example"},
			ExposeHeaders: []string{"ETag"}, MaxAgeSeconds: aws.Int32(60),
		}}}}}
	},
	"PutBucketOwnershipControls": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketOwnershipControlsInput{Bucket: aws.String("bucket"), OwnershipControls: &types.OwnershipControls{
			Rules: []types.OwnershipControlsRule{{ObjectOwnership: types.ObjectOwnershipObjectWriter}}}}}
	},
	"PutBucketPolicy": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketPolicyInput{Bucket: aws.String("bucket"),
			Policy: aws.String(`{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/secret"}]}`)}}
	},
	"PutBucketTagging": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketTaggingInput{Bucket: aws.String("bucket"), Tagging: &types.Tagging{TagSet: []types.Tag{{Key: aws.String("a"), Value: aws.String("")}}}}}
	},
	"PutBucketVersioning": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketVersioningInput{Bucket: aws.String("bucket"), VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}}}
	},
	"PutBucketWebsite": func(*testing.T, *gateway) []any {
		return []any{
			&awss3.PutBucketWebsiteInput{Bucket: aws.String("bucket"), WebsiteConfiguration: &types.WebsiteConfiguration{
				IndexDocument: &types.IndexDocument{Suffix: aws.String("index.html")}, ErrorDocument: &types.ErrorDocument{Key: aws.String("error.html")},
				RoutingRules: []types.RoutingRule{{
					Condition: &types.Condition{HttpErrorCodeReturnedEquals: aws.String("404"), KeyPrefixEquals: aws.String("old/")},
					Redirect:  &types.Redirect{HostName: aws.String("b.example"), HttpRedirectCode: aws.String("302"), Protocol: types.ProtocolHttps, ReplaceKeyPrefixWith: aws.String("new/")},
				}, {Redirect: &types.Redirect{ReplaceKeyWith: aws.String("gone.html")}}},
			}},
			&awss3.PutBucketWebsiteInput{Bucket: aws.String("bucket"), WebsiteConfiguration: &types.WebsiteConfiguration{
				RedirectAllRequestsTo: &types.RedirectAllRequestsTo{HostName: aws.String("c.example"), Protocol: types.ProtocolHttp}}},
		}
	},
	"PutPublicAccessBlock": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutPublicAccessBlockInput{Bucket: aws.String("bucket"), PublicAccessBlockConfiguration: &types.PublicAccessBlockConfiguration{
			BlockPublicAcls: aws.Bool(true), BlockPublicPolicy: aws.Bool(false), IgnorePublicAcls: aws.Bool(true), RestrictPublicBuckets: aws.Bool(false)}}}
	},
	"PutBucketEncryption": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketEncryptionInput{Bucket: aws.String("bucket"), ServerSideEncryptionConfiguration: &types.ServerSideEncryptionConfiguration{
			Rules: []types.ServerSideEncryptionRule{{
				ApplyServerSideEncryptionByDefault: &types.ServerSideEncryptionByDefault{SSEAlgorithm: types.ServerSideEncryptionAwsKms, KMSMasterKeyID: aws.String("one")},
				BlockedEncryptionTypes:             &types.BlockedEncryptionTypes{EncryptionType: []types.EncryptionType{types.EncryptionTypeSseC}},
				BucketKeyEnabled:                   aws.Bool(true),
			}}}}}
	},
	"PutBucketLifecycleConfiguration": lifecycleSamples,
	"PutBucketRequestPayment": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketRequestPaymentInput{Bucket: aws.String("bucket"), RequestPaymentConfiguration: &types.RequestPaymentConfiguration{Payer: types.PayerBucketOwner}}}
	},
	"PutBucketAbac": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketAbacInput{Bucket: aws.String("bucket"), AbacStatus: &types.AbacStatus{Status: types.BucketAbacStatusDisabled}}}
	},
	"PutBucketNotificationConfiguration": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketNotificationConfigurationInput{Bucket: aws.String("bucket"), NotificationConfiguration: &types.NotificationConfiguration{}}}
	},
	"PutBucketInventoryConfiguration": func(*testing.T, *gateway) []any {
		return []any{inventorySample("id")}
	},
	"PutBucketLogging": func(*testing.T, *gateway) []any {
		return []any{&awss3.PutBucketLoggingInput{Bucket: aws.String("bucket"), BucketLoggingStatus: &types.BucketLoggingStatus{LoggingEnabled: &types.LoggingEnabled{
			TargetBucket: aws.String("bucket"), TargetPrefix: aws.String("log/"),
			TargetObjectKeyFormat: &types.TargetObjectKeyFormat{PartitionedPrefix: &types.PartitionedPrefix{PartitionDateSource: types.PartitionDateSourceEventTime}},
		}}}}
	},
	"PutObjectLockConfiguration": func(t *testing.T, g *gateway) []any {
		g.version(t, "Enabled")
		lock := func(r *types.DefaultRetention) any {
			return &awss3.PutObjectLockConfigurationInput{Bucket: aws.String("bucket"), ObjectLockConfiguration: &types.ObjectLockConfiguration{
				ObjectLockEnabled: types.ObjectLockEnabledEnabled, Rule: &types.ObjectLockRule{DefaultRetention: r}}}
		}
		return []any{
			lock(&types.DefaultRetention{Mode: types.ObjectLockRetentionModeGovernance, Days: aws.Int32(1)}),
			lock(&types.DefaultRetention{Mode: types.ObjectLockRetentionModeCompliance, Years: aws.Int32(1)}),
		}
	},
}

func lifecycleSamples(*testing.T, *gateway) []any {
	tag := types.Tag{Key: aws.String("k"), Value: aws.String("v")}
	days := func(n int32) *types.LifecycleExpiration { return &types.LifecycleExpiration{Days: aws.Int32(n)} }
	return []any{&awss3.PutBucketLifecycleConfigurationInput{Bucket: aws.String("bucket"),
		TransitionDefaultMinimumObjectSize: types.TransitionDefaultMinimumObjectSizeVariesByStorageClass,
		LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: []types.LifecycleRule{
			{ID: aws.String("old"), Status: types.ExpirationStatusEnabled, Prefix: aws.String("logs/"),
				AbortIncompleteMultipartUpload: &types.AbortIncompleteMultipartUpload{DaysAfterInitiation: aws.Int32(3)}},
			{ID: aws.String("prefix"), Status: types.ExpirationStatusDisabled, Filter: &types.LifecycleRuleFilter{Prefix: aws.String("a")},
				Expiration: &types.LifecycleExpiration{Date: aws.Time(time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC))}},
			{ID: aws.String("tag"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{Tag: &tag}, Expiration: days(1)},
			{ID: aws.String("large"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{ObjectSizeGreaterThan: aws.Int64(9)}, Expiration: days(2)},
			{ID: aws.String("small"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{ObjectSizeLessThan: aws.Int64(9)}, Expiration: days(3)},
			{ID: aws.String("and"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{And: &types.LifecycleRuleAndOperator{
				Prefix: aws.String("b"), Tags: []types.Tag{tag}, ObjectSizeGreaterThan: aws.Int64(1), ObjectSizeLessThan: aws.Int64(5)}}, Expiration: days(4)},
			{ID: aws.String("versions"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{},
				Expiration:                  &types.LifecycleExpiration{ExpiredObjectDeleteMarker: aws.Bool(true)},
				NoncurrentVersionExpiration: &types.NoncurrentVersionExpiration{NoncurrentDays: aws.Int32(5), NewerNoncurrentVersions: aws.Int32(2)}},
		}}}}
}
