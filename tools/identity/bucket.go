package identity

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Neither list lets a key change the bucket's settings, ACLs or locks, or destroy old versions.
var (
	readActions = []string{"s3:ListBucket", "s3:ListBucketVersions", "s3:GetBucketLocation", "s3:GetBucketVersioning", "s3:GetObject", "s3:GetObjectVersion",
		"s3:GetObjectAttributes", "s3:GetObjectTagging"}
	writeActions = []string{"s3:PutObject", "s3:DeleteObject", "s3:PutObjectTagging", "s3:DeleteObjectTagging", "s3:AbortMultipartUpload",
		"s3:ListBucketMultipartUploads", "s3:ListMultipartUploadParts"}
)

// BucketActions returns the actions that a key for one bucket allows.
func BucketActions(readOnly bool) []string {
	if readOnly {
		return slices.Clone(readActions)
	}
	return slices.Concat(writeActions, readActions)
}

const userNameMax = 64

// grantPrefix precedes the bucket in the name of the user's inline policy for it.
const grantPrefix = "bucket-"

const s3ARN = "arn:aws:s3:::"

// BucketAccess is the permission to read, or to read and write, the objects of one bucket.
type BucketAccess struct {
	Bucket   string
	ReadOnly bool
}

// Document returns the policy that allows it.
func (a BucketAccess) Document() string {
	text, _ := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": []any{map[string]any{ // only strings
		"Effect": "Allow", "Action": BucketActions(a.ReadOnly), "Resource": []string{s3ARN + a.Bucket, s3ARN + a.Bucket + "/*"},
	}}})
	return string(text)
}

// accessOf is the inverse of Document. It reports false for any other policy.
func accessOf(document string) (BucketAccess, bool) {
	_, rest, _ := strings.Cut(document, s3ARN)
	bucket, _, _ := strings.Cut(rest, `"`)
	a := BucketAccess{Bucket: bucket, ReadOnly: !strings.Contains(document, "s3:PutObject")}
	return a, a.Document() == document
}

func (a BucketAccess) String() string {
	if a.ReadOnly {
		return "read the bucket " + a.Bucket
	}
	return "read and write the bucket " + a.Bucket
}

// user returns the user who gets the key unless the caller names one. The path marks it as the bucket's.
func (a BucketAccess) user() (name, path string) {
	suffix := "-read-write"
	if a.ReadOnly {
		suffix = "-read"
	}
	if name = a.Bucket + suffix; len(name) > userNameMax {
		name = fmt.Sprintf("%.40s-%.4x%s", a.Bucket, sha256.Sum256([]byte(a.Bucket)), suffix)
	}
	return name, "/bucket/" + a.Bucket + "/"
}

// CreateBucketKey gives a user an access key whose own policy limits it to the access. A missing user
// is created, and an empty name is derived from the bucket. An empty id has the key generated.
//
// A key never has more than its user, so a user who lacks the access gets it too. The call fails
// before any change if that would widen another key.
func (c *Client) CreateBucketKey(ctx context.Context, user string, access BucketAccess, id, secret string) (*Key, error) {
	user, err := c.ensureUser(ctx, user, access)
	if err != nil {
		return nil, err
	}
	held, err := c.permissionsOf(ctx, user)
	if err != nil {
		return nil, err
	}
	keys, err := c.limitsOf(ctx, user)
	if err != nil {
		return nil, err
	}
	given := ImportedKey{ID: id, Secret: secret, Policy: access.Document()}
	if id == "" { // only ImportAccessKey takes a policy
		given.ID, given.Secret = "AKIA"+rand.Text()[:16], (rand.Text() + rand.Text())[:40]
	}
	lacking, existed := held.lacking(access), false
	for _, k := range keys {
		switch {
		case k.ID == id:
			existed = true
			if err := c.prepareLimit(ctx, k, held.grantBesides(access.Bucket), &given); err != nil {
				return nil, err
			}
		case k.gains(access.Bucket, lacking):
			return nil, fmt.Errorf("the user %s may not %s yet, and that permission would also widen its access key %s: "+
				"name another user for the new key, or delete that key", user, access, k.ID)
		}
	}
	key, err := c.ImportKey(ctx, user, given)
	if err != nil {
		return nil, err
	}
	if len(lacking) > 0 {
		if err := c.call(ctx, "PutUserPolicy", params{"UserName", user, "PolicyName", grantPrefix + access.Bucket, "PolicyDocument", given.Policy}, nil); err != nil {
			if !existed {
				_, undo := c.DeleteKey(context.WithoutCancel(ctx), user, key.ID)
				err = errors.Join(err, undo)
			}
			return nil, fmt.Errorf("the user %s cannot get the permission to %s: %w", user, access, err)
		}
	}
	if id == "" {
		key.Secret = given.Secret
	}
	return key, nil
}

// prepareLimit has given replace k if k is the same key without a policy. Its status and origin stay.
// other is another bucket that the key may have been created for, or "".
func (c *Client) prepareLimit(ctx context.Context, k limitedKey, other string, given *ImportedKey) error {
	if k.policy != "" || k.Expires != "" {
		return nil
	}
	if other != "" {
		return fmt.Errorf("the access key %s exists, and would lose its access to the bucket %s: "+
			"leave out --bucket to keep the key as it is, or choose another id", k.ID, other)
	}
	var found struct {
		Same   bool   `xml:"ListAccessKeysResult>SecretMatches"`
		Origin string `xml:"ListAccessKeysResult>AccessKey>Origin"`
	}
	err := c.call(ctx, "ListAccessKeys", params{"UserName", k.User, "AccessKeyId", k.ID, "SecretAccessKey", given.Secret}, &found)
	given.Replace, given.Inactive, given.Origin = found.Same, k.Status != "Active", found.Origin
	return err
}

// ensureUser creates a missing user, and returns its name.
func (c *Client) ensureUser(ctx context.Context, user string, access BucketAccess) (string, error) {
	path := ""
	if user == "" {
		user, path = access.user()
	}
	err := c.call(ctx, "CreateUser", params{"UserName", user, "Path", path}, nil)
	if !hasCode(err, "EntityAlreadyExists") {
		return user, err
	}
	var found struct {
		Path   string  `xml:"GetUserResult>User>Path"`
		SignOn *SignOn `xml:"GetUserResult>User>SignOn"`
	}
	switch err := c.call(ctx, "GetUser", params{"UserName", user}, &found); {
	case err != nil:
		return "", err
	case path != "" && found.Path != path:
		return "", fmt.Errorf("the user %s exists and may have other permissions: name a user for the key", user)
	case found.SignOn != nil:
		return "", fmt.Errorf("the user %s belongs to an identity provider, so its keys cannot be limited to a bucket: name another user, or none", user)
	}
	return user, nil
}

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == code
}
