package importer

import (
	"bytes"
	"encoding/xml"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"ashlar/s3gw/bulk"
	"ashlar/s3gw/replication/replicator"
)

// putInOnePart stores an object with a multipart upload.
func (s site) putInOnePart(target, body string, headers ...string) {
	var upload struct {
		ID string `xml:"UploadId"`
	}
	must(s.t, xml.Unmarshal([]byte(s.do("POST", target+"|uploads", "", headers...)), &upload))
	target += "|uploadId=" + upload.ID
	part, _, err := s.try("PUT", target+"&partNumber=1", body)
	must(s.t, err)
	s.do("POST", target, "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>"+part.Get("Etag")+"</ETag></Part></CompleteMultipartUpload>")
}

// notingWays stores for each BUCKET/KEY the way in which it was last sent to a destination.
func notingWays(s site, ways *sync.Map) site {
	return intercepted(s, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		target, query := strings.Trim(r.URL.Path, "/"), r.URL.Query()
		switch action := query.Get(replicator.Subresource); {
		case query.Has(bulk.Subresource):
			body, _ := io.ReadAll(r.Body) // the gateway rejects a body that is cut short
			r.Body = io.NopCloser(bytes.NewReader(body))
			objects, _ := bulk.Parse(body)
			for _, o := range objects {
				ways.Store(target+"/"+o.Key, "bulk")
			}
		case action == replicator.ActionPut:
			ways.Store(target, "alone")
		case action == replicator.ActionComplete && query.Has("etag"):
			ways.Store(target, "parts")
		case action == replicator.ActionComplete:
			ways.Store(target, "ranges")
		}
		next.ServeHTTP(w, r)
	})
}

func TestEveryWayToCopyKeepsEveryAttribute(t *testing.T) {
	t.Parallel()
	const until = "2099-01-01T00:00:00Z"
	attributes := map[string][]string{ // names and values of headers
		"compliance": {"X-Amz-Object-Lock-Mode", "COMPLIANCE", "X-Amz-Object-Lock-Retain-Until-Date", until},
		"governance": {"X-Amz-Object-Lock-Mode", "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date", until},
		"hold":       {"X-Amz-Object-Lock-Legal-Hold", "ON"},
		"tags":       {"X-Amz-Tagging", "a=b&c=d"},
		"metadata":   {"X-Amz-Meta-Who", "ann"},
		"class":      {"X-Amz-Storage-Class", "REDUCED_REDUNDANCY"},
		"encryption": {headerEncryption, "AES256"},
		"redirect":   {"X-Amz-Website-Redirect-Location", "/other"},
		"caching":    {"Cache-Control", "no-cache", "Expires", "Thu, 01 Jan 2099 00:00:00 GMT"},
		"content":    {"Content-Type", "text/x-odd", "Content-Encoding", "br", "Content-Language", "de", "Content-Disposition", "attachment"},
	}
	from, to := gateway(t, "minio", withKeys), gateway(t, "minio", withKeys)
	from.do("PUT", "all", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	var notices []string
	for name, headers := range attributes {
		from.do("PUT", "all/bulk/"+name, name, headers...)
		from.do("PUT", "all/alone/"+name, name+strings.Repeat(".", bulk.DataBytesMax), headers...)
		from.putInOnePart("all/parts/"+name, name, headers...)
		from.putInOnePart("all/ranges/"+name, name, headers...)
		notices = append(notices, "changed all/ranges/"+name+": it has a new ETag")
	}
	slices.Sort(notices)
	var ways sync.Map
	wantRun(t, through(from, func(r *http.Response) error {
		if u := r.Request.URL; strings.HasPrefix(u.Path, "/all/ranges/") && u.Query().Has("partNumber") {
			r.StatusCode = http.StatusNotImplemented
		}
		return nil
	}), notingWays(to, &ways), Options{}, notices...)

	// read returns the tags as if they were a header.
	read := func(s site, target string) (http.Header, string) {
		h, body, err := s.try("GET", target, "")
		must(t, err)
		_, tags, _ := strings.Cut(s.do("GET", target+"|tagging", ""), "<Tag>")
		h.Set("X-Amz-Tagging", tags)
		return h, body
	}
	for _, way := range []string{"bulk", "alone", "parts", "ranges"} {
		for name, headers := range attributes {
			target := "all/" + way + "/" + name
			if taken, _ := ways.Load(target); taken != way {
				t.Errorf("the combination of %s and %s is not reached: %s took the way %v", way, name, target, taken)
			}
			want, wantBody := read(from, target)
			got, gotBody := read(to, target)
			if gotBody != wantBody {
				t.Errorf("%s has other content", target)
			}
			for pair := range slices.Chunk(headers, 2) {
				if header := pair[0]; got.Get(header) == "" || got.Get(header) != want.Get(header) {
					t.Errorf("%s has %s %q, and its source %q", target, header, got.Get(header), want.Get(header))
				}
			}
		}
	}
}
