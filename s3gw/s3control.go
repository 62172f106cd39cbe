package s3gw

import (
	"maps"
	"net/http"
	"strings"

	"ashlar/s3gw/s3"
)

// S3 Control is AWS's second API for buckets. Only its tags are implemented, because Terraform's provider
// reads and writes a bucket's tags there first. Its requests have the id of an account in a header and in
// the name of the host, and a path that begins with a date:
//
//	GET, POST, DELETE /v20180820/tags/ARN-OF-THE-BUCKET

const (
	controlTags    = "/v20180820/tags/"
	controlAccount = "X-Amz-Account-Id"
	controlSpace   = "http://awss3control.amazonaws.com/doc/2018-08-20/"
)

// isControl reports whether a request is one of S3 Control: no other has the header.
func (c *call) isControl() bool {
	return len(c.r.Header[controlAccount]) > 0 && strings.HasPrefix(c.r.URL.EscapedPath(), controlTags)
}

// controlTarget finds the bucket in the path of a request to S3 Control.
func (c *call) controlTarget() (s3.Bucket, error) {
	arn, ok := s3.Unescape(strings.TrimPrefix(c.r.URL.EscapedPath(), controlTags), false)
	if !ok {
		return "", s3.E(s3.InvalidURI, "")
	}
	parts := strings.SplitN(arn, ":", 6)
	if len(parts) < 6 || parts[0] != "arn" || parts[2] != "s3" || parts[3]+parts[4] != "" || strings.Contains(parts[5], "/") {
		return "", s3.E(s3.NotImplemented, "Only buckets have tags here: want an ARN such as "+s3ARN+"my-bucket.")
	}
	return s3.ParseBucket(parts[5])
}

// checkControlAccount rejects a request that names another account than the bucket's owner.
func (c *call) checkControlAccount() error {
	a, err := c.access(c.bucket)
	if err != nil {
		return withBucket(err, c.bucket)
	}
	if id := c.header(controlAccount); id != c.s.accountID(a.Owner) && id != a.Owner {
		return s3.E(s3.AccessDenied, "The bucket is not of the account "+id+".")
	}
	return nil
}

func listResourceTags(c *call) error {
	if err := c.checkControlAccount(); err != nil {
		return err
	}
	doc, err := c.s.backend.Setting(c.ctx, string(c.bucket), settingTags)
	if err != nil {
		return withBucket(err, c.bucket)
	}
	tags, err := keptTags(doc)
	if err != nil {
		return err
	}
	return c.xml(http.StatusOK, func(w *s3.Writer) {
		w.BeginIn("ListTagsForResourceResult", controlSpace)
		w.Open("Tags")
		w.TagList(tags)
		w.Close("Tags")
		w.Close("ListTagsForResourceResult")
	})
}

// keptTags parses the stored tags of a bucket.
func keptTags(doc []byte) (map[string]string, error) {
	if len(doc) == 0 {
		return map[string]string{}, nil
	}
	return s3.ParseTagging(doc, s3.BucketTagsMax)
}

// tagResource adds tags to those that the bucket has.
func tagResource(c *call) error {
	more, err := parsed(c, s3.ParseResourceTags)
	if err != nil {
		return err
	}
	return c.changeTags(func(tags map[string]string) error {
		maps.Copy(tags, more)
		if len(tags) > s3.BucketTagsMax {
			return s3.E(s3.BadRequest, "Bucket tag count cannot be greater than 50")
		}
		return nil
	})
}

// untagResource removes tags by their keys.
func untagResource(c *call) error {
	var keys []string
	for _, p := range c.query {
		if p.Name == "tagKeys" {
			keys = append(keys, p.Value)
		}
	}
	if len(keys) == 0 {
		return invalidArgument("tagKeys", "", "Name the keys of the tags to remove.")
	}
	return c.changeTags(func(tags map[string]string) error {
		for _, k := range keys {
			delete(tags, k)
		}
		return nil
	})
}

func (c *call) changeTags(change func(map[string]string) error) error {
	if err := c.checkControlAccount(); err != nil {
		return err
	}
	err := c.changeSetting(settingTags, func(a *access) ([]byte, error) {
		tags, err := keptTags(a.Setting(settingTags))
		if err == nil {
			err = change(tags)
		}
		return tagsDocument(tags), err
	})
	if err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}
