package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"ashlar/s3gw/store"
)

const (
	// partListBytesMax has space for 10,000 parts.
	partListBytesMax = 2 << 20
	// partFieldBytesMax is more than an ETag or a checksum has.
	partFieldBytesMax = 64
)

var errPartList = badRequest("The list of parts is too long or malformed.")

// complete sends the list of parts. The gateway checks permissions only after the list is in
// memory, so a user has one at a time.
func (v *visit) complete(q request, result *uploaded) error {
	done, err := v.completing.enter(v.r.Context(), v.id.ARN)
	if err != nil {
		return err
	}
	defer done()
	q.method = http.MethodPost
	if q.doc, err = v.partList(); err != nil {
		return err
	}
	return v.call(q, result)
}

// partList turns the script's list of parts into the document of CompleteMultipartUpload, which
// is not much longer than the list.
func (v *visit) partList() ([]byte, error) {
	list := json.NewDecoder(http.MaxBytesReader(v.w, v.r.Body, partListBytesMax))
	if open, _ := list.Token(); open != json.Delim('[') {
		return nil, errPartList
	}
	doc := []byte("<CompleteMultipartUpload>")
	for last := 0; list.More(); {
		var p struct {
			PartNumber           int
			ETag, ChecksumSHA256 string
		}
		if list.Decode(&p) != nil || p.PartNumber <= last || p.PartNumber > store.PartsMax || !isPartField(p.ETag) || !isPartField(p.ChecksumSHA256) {
			return nil, errPartList
		}
		last = p.PartNumber
		doc = fmt.Appendf(doc, "<Part><PartNumber>%d</PartNumber><ETag>%s</ETag><ChecksumSHA256>%s</ChecksumSHA256></Part>", last, p.ETag, p.ChecksumSHA256)
	}
	if end, _ := list.Token(); end != json.Delim(']') {
		return nil, errPartList
	}
	return append(doc, "</CompleteMultipartUpload>"...), nil
}

// isPartField accepts what needs no escaping in XML.
func isPartField(s string) bool {
	return s != "" && len(s) <= partFieldBytesMax && !strings.ContainsAny(s, "<>&")
}

// turns lets one request for each name proceed at a time.
type turns struct {
	held sync.Map // of name: a channel that its holder closes
}

func (t *turns) enter(ctx context.Context, name string) (done func(), err error) {
	mine := make(chan struct{})
	for {
		other, taken := t.held.LoadOrStore(name, mine)
		if !taken {
			return func() { t.held.Delete(name); close(mine) }, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
