// Package bulk is the format of the gateway's bulk write, and its client.
//
// POST /BUCKET?x-ashlar-bulk carries many small objects under one signature, which must cover the
// body. The gateway serves each as a request of its own, all at once, and responds with a JSON
// array of [Result] in the same order. This package knows nothing of what the headers mean.
//
// A request has up to 1,000 objects in 4 MiB. It is not atomic, and its objects are written in any
// order. Each is authorized, checked, logged and rate-limited like a PUT, and one with a status of
// 500 or more may have been stored. The objects share disk flushes and metadata transactions, except
// that each has its own transaction in a bucket with a change feed, and in a partition that is being
// split or moved. A gateway serves three requests at a time, and responds with 503 SlowDown if it has
// more than 128 MiB of them in memory.
//
// The body is a sequence of objects. Numbers are unsigned varints, and a string is its length
// followed by its bytes:
//
//	string   object key, not escaped
//	string   query; empty for PutObject
//	number   of headers, each a string for its name and one for its value
//	string   data
package bulk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/net/http/httpguts"

	"ashlar"
)

// Subresource is the query parameter of the request.
const Subresource = "x-ashlar-bulk"

// The limits of a request, and of each object in it.
const (
	ObjectsMax   = 1000
	BodyBytesMax = 4 * ashlar.MiB
	DataBytesMax = 128 * ashlar.KiB
	HeadersMax   = 100
)

// Object is one write.
type Object struct {
	Key string
	// Query is empty, or the encoded query that stores a replica or an imported version.
	Query  string
	Header http.Header
	Data   []byte
}

// Append adds an object to the body of a request.
func Append(body []byte, o *Object) []byte {
	headers := 0
	for _, values := range o.Header {
		headers += len(values)
	}
	body = binary.AppendUvarint(appendString(appendString(body, o.Key), o.Query), uint64(headers))
	for name, values := range o.Header {
		for _, value := range values {
			body = appendString(appendString(body, name), value)
		}
	}
	return appendString(body, o.Data)
}

func appendString[T string | []byte](body []byte, s T) []byte {
	return append(binary.AppendUvarint(body, uint64(len(s))), s...)
}

// Size returns an upper bound of the bytes that Append adds for an object within the limits.
func (o *Object) Size() int {
	const number = 4
	size := len(o.Key) + len(o.Query) + len(o.Data) + 4*number
	for name, values := range o.Header {
		for _, value := range values {
			size += len(name) + len(value) + 2*number
		}
	}
	return size
}

// Parse reads the body of a request. The objects' data is part of body, and their headers are as
// net/http would have delivered them.
func Parse(body []byte) (objects []Object, err error) {
	for p := (parser{rest: body}); len(p.rest) > 0; {
		if len(objects) == ObjectsMax {
			return nil, fmt.Errorf("it has more than %d objects", ObjectsMax)
		}
		o, err := p.object()
		if err != nil {
			return nil, fmt.Errorf("object %d %w", len(objects)+1, err)
		}
		objects = append(objects, o)
	}
	if objects == nil {
		return nil, errors.New("it has no objects")
	}
	return objects, nil
}

type parser struct {
	rest      []byte
	truncated bool
}

func (p *parser) number() uint64 {
	n, length := binary.Uvarint(p.rest)
	if length <= 0 {
		*p = parser{truncated: true}
		return 0
	}
	p.rest = p.rest[length:]
	return n
}

func (p *parser) bytes() (b []byte) {
	n := p.number()
	if n > uint64(len(p.rest)) {
		*p = parser{truncated: true}
		return nil
	}
	b, p.rest = p.rest[:n:n], p.rest[n:]
	return b
}

func (p *parser) object() (Object, error) {
	o := Object{Key: string(p.bytes()), Query: string(p.bytes()), Header: http.Header{}}
	headers := p.number()
	if headers > HeadersMax {
		return o, fmt.Errorf("has more than %d headers", HeadersMax)
	}
	for range headers {
		name, value := string(p.bytes()), string(p.bytes())
		if !p.truncated && (!httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value)) {
			return o, fmt.Errorf("has the header %.40q with a name or value that HTTP does not allow", name)
		}
		o.Header.Add(name, strings.Trim(value, " \t"))
	}
	switch o.Data = p.bytes(); {
	case p.truncated:
		return o, errors.New("is truncated")
	case len(o.Data) > DataBytesMax:
		return o, fmt.Errorf("has more than %d bytes: send it with PutObject", DataBytesMax)
	}
	return o, nil
}
