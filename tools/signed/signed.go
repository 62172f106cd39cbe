// Package signed calls the routes of a gateway that no SDK knows.
//
// It signs as any client does, with Signature Version 4 and the keys of whoever runs a
// command, and reads answers that are lines of JSON. It follows no redirects and repeats
// nothing: its callers, the commands that speak to gateways, know what may be repeated
// and from where.
package signed

import (
	"bufio"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	// silenceMax bounds the wait for the head of an answer, and for each line.
	silenceMax = time.Minute
	// lineBytesMax bounds a line: one change may delete a hundred versions.
	lineBytesMax = 16 << 20
)

// Keys are those that requests are signed with.
type Keys struct{ AccessKey, SecretKey, Token, Region string }

// Request returns a signed request without a body. The bucket is empty for the service.
func (k Keys) Request(ctx context.Context, method, gateway, bucket string, query url.Values) (*http.Request, error) {
	return k.sign(ctx, gateway, Call{Method: method, Bucket: bucket, Query: query})
}

// Error is what a gateway refused with.
type Error struct {
	Status        int `xml:"-"`
	Code, Message string
}

func (e *Error) Error() string { return strings.TrimSuffix(e.Code+": "+e.Message, ": ") }

// ErrorOf reads the error in an answer.
func ErrorOf(resp *http.Response) *Error {
	e := &Error{Status: resp.StatusCode}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<20)) // what came is what we can tell
	// A key with control characters ends the parsing, but only behind the code.
	if _ = xml.Unmarshal(text, e); e.Code == "" {
		e.Code = resp.Status
	}
	return e
}

// HasCode reports whether a gateway refused with an error code of S3.
func HasCode(err error, code string) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == code
}

// broken is a failure of the connection.
type broken struct{ error }

func (b broken) Unwrap() error { return b.error }

// Transient reports whether asking again may help.
func Transient(err error) bool {
	e, refused := errors.AsType[*Error](err)
	return refused && e.Status >= 500 || errors.As(err, &broken{})
}

var httpClient = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// Client asks one gateway, or a balancer in front of several.
type Client struct {
	Endpoint string
	Keys
}

// Do sends a request whose answer has no content.
func (c *Client) Do(ctx context.Context, method, bucket string, query url.Values) error {
	ctx, cancel := context.WithTimeout(ctx, silenceMax)
	defer cancel()
	resp, err := c.Send(ctx, Call{Method: method, Bucket: bucket, Query: query})
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// Send returns an answer of success, whose body the caller closes. Only ctx bounds it.
func (c *Client) Send(ctx context.Context, call Call) (*http.Response, error) {
	r, err := c.sign(ctx, c.Endpoint, call)
	if err != nil {
		return nil, err
	}
	resp, err := httpClient.Do(r)
	if err != nil {
		return nil, broken{fmt.Errorf("nothing responds at %s (%w): is the gateway running?", c.Endpoint, errors.Unwrap(err))}
	}
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		return nil, fmt.Errorf("bucket %s: %w", call.Bucket, ErrorOf(resp))
	}
	return resp, nil
}

// Lines sends a GET and calls each with every whole line of the answer, newline included.
// The line is Printable, and valid during the call only.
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
		return fmt.Errorf("%s does not know this request: is it a gateway of Ashlar of this version?", c.Endpoint)
	}
	for in := bufio.NewReaderSize(resp.Body, 64<<10); ; silence.Reset(silenceMax) {
		line, err := readLine(in)
		if err == io.EOF && len(line) == 0 {
			return nil
		}
		if err != nil {
			return broken{fmt.Errorf("the response of %s was interrupted: %w", c.Endpoint, err)}
		}
		silence.Stop() // the caller may take long
		if err := each(Printable(line)); err != nil {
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
