// Package signed is how the commands call a gateway.
//
// It sends through package s3client, with the keys of whoever runs a command. It adds errors
// that say what to check, and reads responses that are lines of JSON. It follows no redirects
// and repeats nothing: its callers know what may be repeated and from where.
package signed

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/ui"
)

const (
	// silenceMax bounds the wait for the headers of a response, and for each line.
	silenceMax = time.Minute
	// lineBytesMax bounds a line: one change may delete a hundred versions.
	lineBytesMax = 16 << 20
)

// Client asks one gateway, or a balancer in front of several.
type Client struct {
	Endpoint string
	Keys
	// HTTP, unless nil, replaces the shared client, which keeps only two idle connections.
	HTTP *http.Client
}

// Do sends a request whose response has no content.
func (c *Client) Do(ctx context.Context, method, bucket string, query url.Values) error {
	ctx, cancel := context.WithTimeout(ctx, silenceMax)
	defer cancel()
	resp, err := c.Send(ctx, Call{Method: method, Bucket: bucket, Query: query})
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// Open returns the response, whatever its status. The caller closes its body. Only ctx bounds it.
func (c *Client) Open(ctx context.Context, call Call) (*http.Response, error) {
	client := c.client(c.Endpoint)
	if c.HTTP != nil {
		client.HTTP = c.HTTP
	}
	resp, err := client.Open(ctx, s3client.Call(call))
	if _, rejected := errors.AsType[*tls.CertificateVerificationError](err); rejected {
		return nil, fmt.Errorf("the certificate of %s is not trusted (%w): set AWS_CA_BUNDLE to its CA. On the server, `ashlar setup` prints that line, and --tls-name adds a name", c.Endpoint, err)
	}
	if Transient(err) {
		err = fmt.Errorf("nothing responds at %s (%w): is the gateway running?", c.Endpoint, err)
	}
	return resp, err
}

// Send is Open that returns only a response of success.
func (c *Client) Send(ctx context.Context, call Call) (*http.Response, error) {
	resp, err := c.Open(ctx, call)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		if call.Bucket == "" {
			return nil, c.Rejection(call, resp)
		}
		return nil, fmt.Errorf("bucket %s: %w", call.Bucket, c.Rejection(call, resp))
	}
	return resp, nil
}

// Lines sends a GET and calls each with every complete line of the response, newline included. The
// line is Printable, and valid during the call only.
func (c *Client) Lines(ctx context.Context, bucket string, query url.Values, each func([]byte) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(silenceMax, func() { cancel(fmt.Errorf("silent for %v", silenceMax)) })
	defer silence.Stop()
	resp, err := c.Send(ctx, Call{Method: http.MethodGet, Bucket: bucket, Query: query})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") != "application/x-ndjson" {
		return TooOld(c.Endpoint)
	}
	for in := bufio.NewReaderSize(resp.Body, 64<<10); ; silence.Reset(silenceMax) {
		line, err := readLine(in)
		if err == io.EOF && len(line) == 0 {
			return nil
		}
		if err != nil {
			return s3client.ConnError{Err: fmt.Errorf("the response of %s was interrupted: %w", c.Endpoint, err)}
		}
		silence.Stop() // the caller may take long
		if err := each(ui.EscapeJSON(line)); err != nil {
			return err
		}
	}
}

// readLine copies only a line that is longer than the buffer.
func readLine(in *bufio.Reader) ([]byte, error) {
	var long []byte
	line, err := in.ReadSlice('\n')
	for err == bufio.ErrBufferFull && len(long) < lineBytesMax {
		long = append(long, line...)
		line, err = in.ReadSlice('\n')
	}
	if long != nil {
		line = append(long, line...)
	}
	return line, err
}
