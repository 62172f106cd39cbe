package bulk

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"ashlar/s3gw/s3client"
)

// Result is what a request for the object alone would have got. After a status of 500 or more,
// the object may have been stored.
type Result struct {
	Status  int    `json:"status"`
	Code    string `json:"code,omitempty"`
	Message string `json:"message,omitempty"`
	// ETag has no quotes.
	ETag    string `json:"etag,omitempty"`
	Version string `json:"version,omitempty"`
}

// Err returns nil if the object was stored, and an [s3client.Error] otherwise.
func (r Result) Err() error {
	if r.Status/100 == 2 {
		return nil
	}
	return &s3client.Error{Status: r.Status, Code: r.Code, Message: r.Message}
}

// Put sends one request, once, and returns a result for each object. An [s3client.Error] with a
// status below 500 means that nothing was written; gateways without bulk writes respond so too.
// After any other error, each object may have been stored.
func Put(ctx context.Context, c *s3client.Client, bucket string, objects []Object) ([]Result, error) {
	size := 0
	for i := range objects {
		size += objects[i].Size()
	}
	body := make([]byte, 0, size)
	for i := range objects {
		body = Append(body, &objects[i])
	}
	resp, err := c.Open(ctx, s3client.Call{Method: http.MethodPost, Bucket: bucket, Query: url.Values{Subresource: {""}}, Body: body})
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return nil, s3client.ErrorOf(resp)
	}
	doc, err := io.ReadAll(io.LimitReader(resp.Body, BodyBytesMax))
	if err != nil {
		return nil, s3client.ConnError{Err: fmt.Errorf("the response was interrupted: %w", err)}
	}
	results := make([]Result, 0, len(objects))
	if json.Unmarshal(doc, &results) != nil || len(results) != len(objects) {
		return nil, fmt.Errorf("the response of %s is not a list of %d results", c.Endpoint, len(objects))
	}
	return results, nil
}
