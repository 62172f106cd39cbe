package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// tagList is what S3 Control sends and takes as tags.
type tagList struct {
	XMLName xml.Name
	Tags    []types.Tag `xml:"Tags>Tag"`
}

// tags are those of aws_s3_bucket, which the provider has at S3 Control since version 6.23.
func (t *terraform) tags() resource {
	path := "/v20180820/tags/" + url.QueryEscape("arn:aws:s3:::"+t.logs)
	added := types.Tag{Key: aws.String("stage"), Value: aws.String("test")}
	return resource{
		name: "tags of aws_s3_bucket at S3 Control",
		create: func() error {
			request := tagList{xml.Name{Space: "http://awss3control.amazonaws.com/doc/2018-08-20/", Local: "TagResourceRequest"}, []types.Tag{added}}
			body, err := xml.Marshal(request)
			if err != nil {
				return err
			}
			return t.control(http.MethodPost, path, body, nil)
		},
		read: func() (any, error) {
			var response tagList
			err := t.control(http.MethodGet, path, nil, &response)
			return response.Tags, err
		},
		want:    append(bucketTags[:1:1], added), // the first came with the bucket
		destroy: func() error { return t.control(http.MethodDelete, path+"?tagKeys=made%20by&tagKeys=stage", nil, nil) },
	}
}

// control sends a request to S3 Control, which wants the id of the account.
func (t *terraform) control(method, path string, body []byte, response any) error {
	var identity struct {
		Account string `xml:"GetCallerIdentityResult>Account"`
	}
	form := "Action=GetCallerIdentity&Version=2011-06-15"
	if err := t.signed("sts", http.MethodPost, "/", []byte(form), http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, &identity); err != nil {
		return err
	}
	return t.signed("s3", method, path, body, http.Header{"X-Amz-Account-Id": {identity.Account}}, response)
}

// signed sends a request for which there is no client among the modules.
func (t *terraform) signed(service, method, path string, body []byte, header http.Header, answer any) error {
	options := t.client.Options()
	request, err := http.NewRequestWithContext(t.ctx, method, strings.TrimSuffix(aws.ToString(options.BaseEndpoint), "/")+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header = header
	if account := header.Get("X-Amz-Account-Id"); account != "" {
		request.Host = account + "." + request.URL.Host
	}
	sum := sha256.Sum256(body)
	hash := hex.EncodeToString(sum[:])
	header.Set("X-Amz-Content-Sha256", hash)
	credentials, err := options.Credentials.Retrieve(t.ctx)
	if err != nil {
		return err
	}
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = service == "s3" })
	if err := signer.SignHTTP(t.ctx, credentials, request, hash, service, options.Region, time.Now()); err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	if err == nil && answer != nil {
		err = xml.Unmarshal(text, answer)
	}
	return err
}
