package main

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

var bucketTags = []types.Tag{{Key: aws.String("made by"), Value: aws.String("terraform")}}

// policyText rejects old versions of TLS, as many configurations do.
const policyText = `{"Version":"2012-10-17","Statement":[{"Sid":"tls","Effect":"Deny","Principal":"*","Action":"s3:*",` +
	`"Resource":["arn:aws:s3:::BUCKET","arn:aws:s3:::BUCKET/*"],"Condition":{"NumericLessThan":{"s3:TlsVersion":"1.2"}}}]}`

// accessResources say who may do what.
func (t *terraform) accessResources() []resource {
	c, b := t.client, &t.bucket
	policy := strings.ReplaceAll(policyText, "BUCKET", t.bucket)
	block := &types.PublicAccessBlockConfiguration{
		BlockPublicAcls: aws.Bool(true), BlockPublicPolicy: aws.Bool(true), IgnorePublicAcls: aws.Bool(true), RestrictPublicBuckets: aws.Bool(false),
	}
	ownership := &types.OwnershipControls{Rules: []types.OwnershipControlsRule{{ObjectOwnership: types.ObjectOwnershipBucketOwnerPreferred}}}
	cors := []types.CORSRule{{
		ID: aws.String("web"), AllowedHeaders: []string{"*"}, AllowedMethods: []string{"PUT", "POST"}, AllowedOrigins: []string{"https://example.com"},
		ExposeHeaders: []string{"ETag"}, MaxAgeSeconds: aws.Int32(3000),
	}}
	return []resource{{
		name:    "aws_s3_bucket_public_access_block",
		create:  send(t, c.PutPublicAccessBlock, s3.PutPublicAccessBlockInput{Bucket: b, PublicAccessBlockConfiguration: block}),
		read:    read(t, c.GetPublicAccessBlock, s3.GetPublicAccessBlockInput{Bucket: b}, func(o *s3.GetPublicAccessBlockOutput) any { return o.PublicAccessBlockConfiguration }),
		want:    block,
		absent:  "NoSuchPublicAccessBlockConfiguration",
		destroy: send(t, c.DeletePublicAccessBlock, s3.DeletePublicAccessBlockInput{Bucket: b}),
	}, {
		name:    "aws_s3_bucket_ownership_controls",
		create:  send(t, c.PutBucketOwnershipControls, s3.PutBucketOwnershipControlsInput{Bucket: b, OwnershipControls: ownership}),
		read:    read(t, c.GetBucketOwnershipControls, s3.GetBucketOwnershipControlsInput{Bucket: b}, func(o *s3.GetBucketOwnershipControlsOutput) any { return o.OwnershipControls }),
		want:    ownership,
		absent:  "OwnershipControlsNotFoundError",
		destroy: send(t, c.DeleteBucketOwnershipControls, s3.DeleteBucketOwnershipControlsInput{Bucket: b}),
	}, {
		name:    "aws_s3_bucket_policy",
		create:  send(t, c.PutBucketPolicy, s3.PutBucketPolicyInput{Bucket: b, Policy: &policy}),
		read:    read(t, c.GetBucketPolicy, s3.GetBucketPolicyInput{Bucket: b}, func(o *s3.GetBucketPolicyOutput) any { return decoded(aws.ToString(o.Policy)) }),
		want:    decoded(policy),
		absent:  "NoSuchBucketPolicy",
		destroy: send(t, c.DeleteBucketPolicy, s3.DeleteBucketPolicyInput{Bucket: b}),
	}, {
		name:    "aws_s3_bucket_cors_configuration",
		create:  send(t, c.PutBucketCors, s3.PutBucketCorsInput{Bucket: b, CORSConfiguration: &types.CORSConfiguration{CORSRules: cors}}),
		read:    read(t, c.GetBucketCors, s3.GetBucketCorsInput{Bucket: b}, func(o *s3.GetBucketCorsOutput) any { return o.CORSRules }),
		want:    cors,
		absent:  "NoSuchCORSConfiguration",
		destroy: send(t, c.DeleteBucketCors, s3.DeleteBucketCorsInput{Bucket: b}),
	}}
}

// decoded is JSON as a value, so that spaces and the order of members do not count.
func decoded(text string) any {
	var v any
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		return fmt.Sprintf("%v: %s", err, text)
	}
	return v
}

// dataResources say how objects are kept.
func (t *terraform) dataResources() []resource {
	c, b := t.client, &t.bucket
	encryption := []types.ServerSideEncryptionRule{{
		ApplyServerSideEncryptionByDefault: &types.ServerSideEncryptionByDefault{SSEAlgorithm: types.ServerSideEncryptionAes256}, BucketKeyEnabled: aws.Bool(true),
	}}
	lock := &types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled, Rule: &types.ObjectLockRule{
		DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeGovernance, Days: aws.Int32(5)},
	}}
	unlocked := &types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled}
	minimum := types.TransitionDefaultMinimumObjectSizeAllStorageClasses128k
	return []resource{{
		name:    "aws_s3_bucket_versioning",
		create:  send(t, c.PutBucketVersioning, s3.PutBucketVersioningInput{Bucket: b, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}}),
		read:    read(t, c.GetBucketVersioning, s3.GetBucketVersioningInput{Bucket: b}, func(o *s3.GetBucketVersioningOutput) any { return o.Status }),
		want:    types.BucketVersioningStatusEnabled,
		destroy: send(t, c.PutBucketVersioning, s3.PutBucketVersioningInput{Bucket: b, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusSuspended}}),
	}, {
		name:    "aws_s3_bucket_server_side_encryption_configuration",
		create:  send(t, c.PutBucketEncryption, s3.PutBucketEncryptionInput{Bucket: b, ServerSideEncryptionConfiguration: &types.ServerSideEncryptionConfiguration{Rules: encryption}}),
		read:    read(t, c.GetBucketEncryption, s3.GetBucketEncryptionInput{Bucket: b}, func(o *s3.GetBucketEncryptionOutput) any { return o.ServerSideEncryptionConfiguration.Rules }),
		want:    encryption,
		absent:  "ServerSideEncryptionConfigurationNotFoundError",
		destroy: send(t, c.DeleteBucketEncryption, s3.DeleteBucketEncryptionInput{Bucket: b}),
	}, {
		// The provider waits until both the rules and the smallest size are as sent.
		name: "aws_s3_bucket_lifecycle_configuration",
		create: send(t, c.PutBucketLifecycleConfiguration, s3.PutBucketLifecycleConfigurationInput{
			Bucket: b, LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: lifecycleRules}, TransitionDefaultMinimumObjectSize: minimum,
		}),
		read: read(t, c.GetBucketLifecycleConfiguration, s3.GetBucketLifecycleConfigurationInput{Bucket: b}, func(o *s3.GetBucketLifecycleConfigurationOutput) any {
			return []any{o.TransitionDefaultMinimumObjectSize, o.Rules}
		}),
		want:    []any{minimum, lifecycleRules},
		absent:  "NoSuchLifecycleConfiguration",
		destroy: send(t, c.DeleteBucketLifecycle, s3.DeleteBucketLifecycleInput{Bucket: b}),
	}, {
		name:    "aws_s3_bucket_object_lock_configuration",
		create:  send(t, c.PutObjectLockConfiguration, s3.PutObjectLockConfigurationInput{Bucket: &t.locked, ObjectLockConfiguration: lock}),
		read:    read(t, c.GetObjectLockConfiguration, s3.GetObjectLockConfigurationInput{Bucket: &t.locked}, func(o *s3.GetObjectLockConfigurationOutput) any { return o.ObjectLockConfiguration }),
		want:    lock,
		destroy: send(t, c.PutObjectLockConfiguration, s3.PutObjectLockConfigurationInput{Bucket: &t.locked, ObjectLockConfiguration: unlocked}),
	}}
}

// lifecycleRules have each form of a filter that the provider sends: for a configuration
// without one, with an empty one, and with several conditions.
var lifecycleRules = []types.LifecycleRule{{
	ID: aws.String("all"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{},
	AbortIncompleteMultipartUpload: &types.AbortIncompleteMultipartUpload{DaysAfterInitiation: aws.Int32(7)},
}, {
	ID: aws.String("empty filter"), Status: types.ExpirationStatusDisabled, Filter: &types.LifecycleRuleFilter{Prefix: aws.String("")},
	Expiration: &types.LifecycleExpiration{ExpiredObjectDeleteMarker: aws.Bool(true)},
}, {
	ID: aws.String("logs"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{And: &types.LifecycleRuleAndOperator{
		Prefix: aws.String("logs/"), Tags: bucketTags, ObjectSizeGreaterThan: aws.Int64(0),
	}},
	Expiration:                  &types.LifecycleExpiration{Days: aws.Int32(90)},
	NoncurrentVersionExpiration: &types.NoncurrentVersionExpiration{NoncurrentDays: aws.Int32(30), NewerNoncurrentVersions: aws.Int32(2)},
}}

// objectResources are about what happens to objects, and an object.
func (t *terraform) objectResources() []resource {
	c, b := t.client, &t.bucket
	logging := &types.LoggingEnabled{TargetBucket: &t.logs, TargetPrefix: aws.String("log/")}
	var queues []types.QueueConfiguration
	if t.queue != "" {
		queues = []types.QueueConfiguration{{
			Id: aws.String("images"), QueueArn: &t.queue, Events: []types.Event{"s3:ObjectCreated:*"},
			Filter: &types.NotificationConfigurationFilter{Key: &types.S3KeyFilter{FilterRules: []types.FilterRule{{Name: "Prefix", Value: aws.String("images/")}}}},
		}}
	}
	website := s3.GetBucketWebsiteOutput{
		IndexDocument: &types.IndexDocument{Suffix: aws.String("index.html")}, ErrorDocument: &types.ErrorDocument{Key: aws.String("error.html")},
		RoutingRules: []types.RoutingRule{{
			Condition: &types.Condition{KeyPrefixEquals: aws.String("old/")}, Redirect: &types.Redirect{ReplaceKeyPrefixWith: aws.String("new/")},
		}},
	}
	return []resource{{
		name:    "tags of aws_s3_bucket",
		create:  send(t, c.PutBucketTagging, s3.PutBucketTaggingInput{Bucket: b, Tagging: &types.Tagging{TagSet: bucketTags}}),
		read:    read(t, c.GetBucketTagging, s3.GetBucketTaggingInput{Bucket: b}, func(o *s3.GetBucketTaggingOutput) any { return o.TagSet }),
		want:    bucketTags,
		absent:  "NoSuchTagSet",
		destroy: send(t, c.DeleteBucketTagging, s3.DeleteBucketTaggingInput{Bucket: b}),
	}, {
		// The policy of the target bucket is a resource of its own, which may come later.
		name:    "aws_s3_bucket_logging",
		create:  send(t, c.PutBucketLogging, s3.PutBucketLoggingInput{Bucket: b, BucketLoggingStatus: &types.BucketLoggingStatus{LoggingEnabled: logging}}),
		read:    read(t, c.GetBucketLogging, s3.GetBucketLoggingInput{Bucket: b}, func(o *s3.GetBucketLoggingOutput) any { return o.LoggingEnabled }),
		want:    logging,
		destroy: send(t, c.PutBucketLogging, s3.PutBucketLoggingInput{Bucket: b, BucketLoggingStatus: &types.BucketLoggingStatus{}}),
	}, {
		name: "aws_s3_bucket_website_configuration",
		create: send(t, c.PutBucketWebsite, s3.PutBucketWebsiteInput{Bucket: b, WebsiteConfiguration: &types.WebsiteConfiguration{
			IndexDocument: website.IndexDocument, ErrorDocument: website.ErrorDocument, RoutingRules: website.RoutingRules,
		}}),
		read: read(t, c.GetBucketWebsite, s3.GetBucketWebsiteInput{Bucket: b}, func(o *s3.GetBucketWebsiteOutput) any {
			return s3.GetBucketWebsiteOutput{IndexDocument: o.IndexDocument, ErrorDocument: o.ErrorDocument, RoutingRules: o.RoutingRules}
		}),
		want:    website,
		absent:  "NoSuchWebsiteConfiguration",
		destroy: send(t, c.DeleteBucketWebsite, s3.DeleteBucketWebsiteInput{Bucket: b}),
	}, {
		name:    "aws_s3_bucket_notification",
		create:  send(t, c.PutBucketNotificationConfiguration, s3.PutBucketNotificationConfigurationInput{Bucket: b, NotificationConfiguration: &types.NotificationConfiguration{QueueConfigurations: queues}}),
		read:    read(t, c.GetBucketNotificationConfiguration, s3.GetBucketNotificationConfigurationInput{Bucket: b}, func(o *s3.GetBucketNotificationConfigurationOutput) any { return o.QueueConfigurations }),
		want:    queues,
		destroy: send(t, c.PutBucketNotificationConfiguration, s3.PutBucketNotificationConfigurationInput{Bucket: b, NotificationConfiguration: &types.NotificationConfiguration{}}),
	}, t.tags(), t.object()}
}

// object is stored with tags and metadata, and destroyed with all its versions.
func (t *terraform) object() resource {
	c, b, key := t.client, &t.bucket, aws.String("config/app.json")
	metadata := map[string]string{"colour": "grey"}
	return resource{
		name: "aws_s3_object",
		create: send(t, c.PutObject, s3.PutObjectInput{
			Bucket: b, Key: key, Body: strings.NewReader("{}"), ContentType: aws.String("application/json"), Metadata: metadata, Tagging: aws.String("made%20by=terraform"),
		}),
		read: func() (any, error) {
			head, err := c.HeadObject(t.ctx, &s3.HeadObjectInput{Bucket: b, Key: key})
			if err != nil {
				return nil, err
			}
			tags, err := c.GetObjectTagging(t.ctx, &s3.GetObjectTaggingInput{Bucket: b, Key: key})
			if err != nil {
				return nil, err
			}
			return []any{aws.ToString(head.ETag), aws.ToString(head.ContentType), head.Metadata, tags.TagSet}, nil
		},
		want:   []any{`"99914b932bd37a50b983c5e7c90ae93b"`, "application/json", metadata, bucketTags},
		absent: "NotFound",
		destroy: func() error {
			versions, err := c.ListObjectVersions(t.ctx, &s3.ListObjectVersionsInput{Bucket: b, Prefix: key})
			if err != nil {
				return err
			}
			for _, v := range versions.Versions {
				if _, err := c.DeleteObject(t.ctx, &s3.DeleteObjectInput{Bucket: b, Key: key, VersionId: v.VersionId}); err != nil {
					return err
				}
			}
			return nil
		},
	}
}
