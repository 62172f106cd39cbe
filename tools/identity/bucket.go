package identity

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// Neither list lets a key change the bucket's settings, ACLs or locks, or destroy old versions.
var (
	readActions = []string{"s3:ListBucket", "s3:ListBucketVersions", "s3:GetBucketLocation", "s3:GetBucketVersioning", "s3:GetObject", "s3:GetObjectVersion",
		"s3:GetObjectAttributes", "s3:GetObjectTagging"}
	writeActions = []string{"s3:PutObject", "s3:DeleteObject", "s3:PutObjectTagging", "s3:DeleteObjectTagging", "s3:AbortMultipartUpload",
		"s3:ListBucketMultipartUploads", "s3:ListMultipartUploadParts"}
)

// BucketActions returns the actions that GrantBucket allows.
func BucketActions(readOnly bool) []string {
	if readOnly {
		return slices.Clone(readActions)
	}
	return slices.Concat(writeActions, readActions)
}

const userNameMax = 64

// GrantBucket lets a user read, or read and write, the objects of one bucket. A missing user is
// created; an empty name is derived from the bucket. It returns the user's name.
func (c *Client) GrantBucket(ctx context.Context, user, bucket string, readOnly bool) (string, error) {
	actions, suffix := BucketActions(readOnly), "-read"
	if !readOnly {
		suffix = "-read-write"
	}
	// The path marks a user with a derived name as this bucket's: one that only happens to have
	// the name may have other permissions.
	path, derived := "", user == ""
	if derived {
		path, user = "/bucket/"+bucket+"/", bucket+suffix
		if len(user) > userNameMax {
			user = fmt.Sprintf("%.40s-%.4x%s", bucket, sha256.Sum256([]byte(bucket)), suffix)
		}
	}
	err := c.call(ctx, "CreateUser", params{"UserName", user, "Path", path}, nil)
	if e, ok := errors.AsType[*Error](err); ok && e.Code == "EntityAlreadyExists" {
		var found struct {
			Path string `xml:"GetUserResult>User>Path"`
		}
		if err = c.call(ctx, "GetUser", params{"UserName", user}, &found); err == nil && derived && found.Path != path {
			err = fmt.Errorf("the user %s exists and may have other permissions: name a user for the key", user)
		}
	}
	if err != nil {
		return "", err
	}
	document, err := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": []any{map[string]any{
		"Effect": "Allow", "Action": actions, "Resource": []string{"arn:aws:s3:::" + bucket, "arn:aws:s3:::" + bucket + "/*"},
	}}})
	if err != nil {
		return "", err
	}
	return user, c.call(ctx, "PutUserPolicy", params{"UserName", user, "PolicyName", "bucket-" + bucket, "PolicyDocument", string(document)}, nil)
}
