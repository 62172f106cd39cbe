package s3client

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"ashlar"
)

// documentBytesMax bounds a response that is decoded: a listing of 1,000 long keys fits.
const documentBytesMax = 16 << 20

// Error is an error response of S3. If the response names no code, Code is its status line.
type Error struct {
	Status        int `xml:"-"`
	Code, Message string
}

func (e *Error) Error() string { return strings.TrimSuffix(e.Code+": "+e.Message, ": ") }

// ConnError is a failure of the connection. The endpoint may have applied the request.
type ConnError struct{ Err error }

func (e ConnError) Error() string { return e.Err.Error() }
func (e ConnError) Unwrap() error { return e.Err }

// ErrorOf reads the error in a response.
func ErrorOf(resp *http.Response) *Error {
	doc, _ := io.ReadAll(io.LimitReader(resp.Body, documentBytesMax)) // the status tells enough
	return parseError(resp, doc)
}

func parseError(resp *http.Response, doc []byte) *Error {
	e := &Error{Status: resp.StatusCode}
	_ = xml.Unmarshal(doc, e) // a key with control characters ends the parsing, but only behind the code
	e.Code = cmp.Or(e.Code, resp.Status)
	return e
}

// Decode reads a response's XML document into doc, unless that is nil. It returns an [Error] also
// for an error behind the status 200, which is how a copy or the completion of an upload can fail.
func Decode(resp *http.Response, doc any) error {
	text, err := io.ReadAll(io.LimitReader(resp.Body, documentBytesMax))
	var late struct {
		XMLName xml.Name `xml:"Error"`
	}
	switch {
	case err != nil:
		return ConnError{fmt.Errorf("the response was interrupted: %w", err)}
	case resp.StatusCode/100 != 2 || xml.Unmarshal(text, &late) == nil:
		return parseError(resp, text)
	case doc == nil:
		return nil
	}
	if err := xml.Unmarshal(text, doc); err != nil {
		return fmt.Errorf("the response is not an S3 response: %w", err)
	}
	return nil
}

// StatusOf returns the status of the [Error] in err, or 0.
func StatusOf(err error) int { return errorIn(err).Status }

// CodeOf returns the code of the [Error] in err, or "".
func CodeOf(err error) string { return errorIn(err).Code }

func errorIn(err error) Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return *e
	}
	return Error{}
}

// Transient reports whether the same request may succeed later.
func Transient(err error) bool {
	e := errorIn(err)
	if e.Code == "ChangeNotSaved" { // it took effect, so a repetition could hide that it is not saved
		return false
	}
	return e.Status >= 500 && e.Status != http.StatusNotImplemented || e.Status == http.StatusTooManyRequests ||
		e.Code == "RequestTimeout" || errors.As(err, &ConnError{})
}

// IsFull reports whether the endpoint lacks free space. Ashlar responds with SlowDown, and only the
// message tells that from overload.
func IsFull(err error) bool {
	e := errorIn(err)
	return e.Status == http.StatusInsufficientStorage || e.Code == "SlowDown" && strings.Contains(e.Message, "no free space")
}

// Retry calls fn up to attempts times, for as long as it fails with an error that again accepts.
// The pauses double from pause to a minute. If ctx ends during one, Retry returns ctx's error.
func Retry(ctx context.Context, attempts int, pause time.Duration, again func(error) bool, fn func() error) error {
	for n := range (ashlar.Backoff{Min: pause, Max: time.Minute}).Attempts(ctx) {
		if err := fn(); err == nil || n+1 >= attempts || !again(err) {
			return err
		}
	}
	return ctx.Err()
}
