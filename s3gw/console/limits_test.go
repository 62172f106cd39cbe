package console_test

import (
	"context"
	"io"
	"net/http/httptest"
	"net/url"
	"runtime"
	"strings"
	"testing"
	"time"
)

var completeTarget = "/upload" + object("k") + "&step=complete&upload=x"

func TestPartListIsNotExpanded(t *testing.T) {
	const part = `{"PartNumber":1,"ETag":"e","ChecksumSHA256":"c"}`
	b := newSite(t).root
	for _, list := range []string{
		"[" + strings.Repeat("{},", 690_000) + "{}]", "[" + strings.Repeat(part+",", 40_000) + part + "]",
		`[{"PartNumber":1,"ChecksumSHA256":"c","ETag":"` + strings.Repeat("'", 2_000_000) + `"}]`,
		`[{"PartNumber":1,"ETag":"</ETag>","ChecksumSHA256":"c"}]`, `[{"PartNumber":10001,"ETag":"e","ChecksumSHA256":"c"}]`, "[" + part, part,
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		b.post(completeTarget, list).want(400, "list of parts")
		runtime.ReadMemStats(&after)
		if after.TotalAlloc-before.TotalAlloc > 16<<20 {
			t.Errorf("%.60s: %d bytes were allocated", list, after.TotalAlloc-before.TotalAlloc)
		}
	}
}

func TestOnePartListPerKey(t *testing.T) {
	s := newSite(t)
	ann := s.user("ann", `{"Effect":"Deny","Action":"*","Resource":"*"}`)
	send := func(ctx context.Context, body io.Reader) {
		r := httptest.NewRequestWithContext(ctx, "POST", completeTarget, body)
		r.Header = ann.header.Clone()
		s.serve(s.Console, r)
	}
	slow, w := io.Pipe()
	ended := make(chan struct{})
	go func() { send(t.Context(), slow); close(ended) }()
	_, _ = io.WriteString(w, "[") // returns when the console reads
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	second := strings.NewReader("[]")
	send(ctx, second)
	if second.Len() == 0 {
		t.Error("a second list was read")
	}
	s.root.post(completeTarget, "{}").want(400)
	w.Close()
	<-ended
	ann.post(completeTarget, "{}").want(400)
}

func TestTopFolderHasAnEmptyPrefix(t *testing.T) {
	s := newSite(t)
	const ifEmpty = `"Action":"s3:List*","Resource":"*","Condition":{"StringEquals":{"s3:prefix":""}}}`
	allowed := s.user("ann", `{"Effect":"Allow",`+ifEmpty)
	denied := s.user("bob", `{"Effect":"Allow","Action":"s3:*","Resource":"*"},{"Effect":"Deny",`+ifEmpty)
	for _, top := range []string{"/files?bucket=docs", "/files?bucket=docs&versions"} {
		allowed.get(top).want(200)
		denied.get(top).want(403)
	}
}

func TestSessionEndsWithADeactivatedKey(t *testing.T) {
	s := newSite(t)
	ann := s.user("ann", `{"Effect":"Allow","Action":"s3:*","Resource":"*"}`)
	set := func(status string) {
		s.api("POST", "/", url.Values{"Action": {"UpdateAccessKey"}, "UserName": {"ann"}, "AccessKeyId": {ann.key}, "Status": {status}}.Encode()).want(200)
	}
	set("Active")
	ann.get("/files").want(200)
	set("Inactive")
	set("Active")
	ann.get("/files").want(303)
}
