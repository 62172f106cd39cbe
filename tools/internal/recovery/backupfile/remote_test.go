package backupfile

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
)

// flakyStore is a bucket that fails its second part, loses the response to each completion, and cuts
// off each download from the start.
type flakyStore struct {
	sync.Mutex
	objects, parts map[string][]byte
	puts           int
}

func (s *flakyStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.Lock()
	defer s.Unlock()
	key, q := strings.TrimPrefix(r.URL.Path, "/b/"), r.URL.Query()
	w.Header().Set("ETag", `"e`+q.Get("partNumber")+`"`)
	switch {
	case q.Has("list-type"):
		fmt.Fprintf(w, "<R><IsTruncated>false</IsTruncated><Contents><Key>%s</Key></Contents></R>", strings.Join(slices.Sorted(maps.Keys(s.objects)), "</Key></Contents><Contents><Key>"))
	case q.Has("uploads"):
		s.parts = map[string][]byte{}
		fmt.Fprint(w, "<R><UploadId>u</UploadId></R>")
	case q.Has("uploadId") && s.parts == nil:
		http.Error(w, "<Error><Code>NoSuchUpload</Code></Error>", http.StatusNotFound)
	case r.Method == http.MethodPut:
		s.puts++
		if s.puts == 2 {
			panic(http.ErrAbortHandler)
		}
		s.parts[w.Header().Get("ETag")] = body
	case q.Has("uploadId"):
		var doc struct{ Part []*part }
		_ = xml.Unmarshal(body, &doc) // an abort has none
		for _, p := range doc.Part {
			s.objects[key] = append(s.objects[key], s.parts[p.ETag]...)
		}
		s.parts = nil
		panic(http.ErrAbortHandler)
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
	case s.objects[key] == nil:
		http.NotFound(w, r)
	case r.Method == http.MethodGet && r.Header.Get("Range") == "":
		w.Header().Set("Content-Length", fmt.Sprint(len(s.objects[key])))
		w.Write(s.objects[key][:100])
	default:
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(s.objects[key]))
	}
}

func TestRotationInAFlakyStore(t *testing.T) {
	const old, foreign = "p/ashlar-a-20200101T000000.000Z.bak", "p/ashlar-b-20200101T000000.000Z.bak"
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	store := &flakyStore{objects: map[string][]byte{old: {1}, foreign: {1}}}
	server := httptest.NewServer(store)
	defer server.Close()
	t.Setenv("ASHLAR_BACKUP_ACCESS_KEY", "key")
	t.Setenv("ASHLAR_BACKUP_SECRET_KEY", "secret")
	for _, bad := range []string{"", "/b", "/b/p/", "/b/k?x=secret", "/b/k#1", "/b/%zz"} {
		if _, err := ParseURL(server.URL+bad, false); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", bad, err)
		}
	}
	r, err := ParseURL(server.URL+"/b/p", true)
	if err != nil {
		t.Fatal(err)
	}
	r.partBytes, r.pause = 1000, time.Millisecond
	content := make([]byte, 9500)
	rand.NewChaCha8([32]byte{}).Read(content)
	write := func(w *Upload) error { _, err := w.Write(content); return err }
	verify := func(in io.Reader) error {
		if got, err := io.ReadAll(in); err != nil || !bytes.Equal(got, content) {
			return fmt.Errorf("%d bytes: %v", len(got), err)
		}
		return nil
	}
	path, err := r.Rotate(t.Context(), "a", 1, nil, write, verify)
	key := strings.TrimPrefix(path, server.URL+"/b/")
	check := func(ok bool, puts int) {
		t.Helper()
		store.Lock()
		defer store.Unlock()
		if keys := slices.Sorted(maps.Keys(store.objects)); !ok || !slices.Equal(keys, []string{key, foreign}) || store.parts != nil || store.puts != puts {
			t.Fatalf("%v; objects %q, %d parts sent, %d left", err, keys, store.puts, len(store.parts))
		}
	}
	check(err == nil, 11)
	err = r.at(key).Create(t.Context(), nil, write)
	check(err != nil, 11)
	failure := errors.New("failure")
	_, err = r.Rotate(t.Context(), "a", 1, nil, write, func(io.Reader) error { return failure })
	check(errors.Is(err, failure), 21)
	_, err = r.Rotate(t.Context(), "a", 1, nil, func(w *Upload) error { return errors.Join(write(w), failure) }, verify)
	check(errors.Is(err, failure), 30)
}

func TestAStoreThatIsBusyMayBeTheOwnCluster(t *testing.T) {
	t.Setenv("ASHLAR_BACKUP_ACCESS_KEY", "key")
	t.Setenv("ASHLAR_BACKUP_SECRET_KEY", "secret")
	for status, passes := range map[int]bool{400: true, 403: true, 501: true, 429: false, 500: false, 503: false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		t.Cleanup(server.Close)
		r, err := ParseURL(server.URL+"/b/p", true)
		if err != nil {
			t.Fatal(err)
		}
		r.pause = time.Millisecond
		if err := r.CheckOutside(t.Context(), "a"); (err == nil) != passes {
			t.Errorf("status %d: %v", status, err)
		}
	}
}

func TestEveryBackupLeavesSpace(t *testing.T) {
	for _, c := range [][3]uint64{{1, 100 * ashlar.GiB, ashlar.GiB}, {1, 2000 * ashlar.MiB, 100 * ashlar.MiB}, {ashlar.GiB, 100 * ashlar.GiB, 20 * ashlar.GiB}} {
		if got := reserve(c[0], c[1]); got != c[2] {
			t.Errorf("a backup of %d bytes leaves %d of %d", c[0], got, c[1])
		}
	}
}

func TestAURLIsNeverADirectory(t *testing.T) {
	t.Setenv("ASHLAR_BACKUP_ACCESS_KEY", "key")
	t.Setenv("ASHLAR_BACKUP_SECRET_KEY", "secret")
	for location, valid := range map[string]bool{"s3://bucket/prefix": false, "htps://host/b": false, "HTTPS://host/b": true} {
		if _, err := ParseURL(location, true); !IsURL(location) || (err == nil) != valid {
			t.Errorf("%s: a URL: %v; %v", location, IsURL(location), err)
		}
	}
	if IsURL("./s3://bucket") {
		t.Error("a path counts as a URL")
	}
}

func TestAKeyThatCannotReadOverwritesNothing(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	store := &flakyStore{objects: map[string][]byte{"k": {1}}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodHead:
			w.WriteHeader(http.StatusForbidden)
		case r.Header.Get("If-None-Match") == "*":
			w.WriteHeader(http.StatusPreconditionFailed)
		default:
			store.ServeHTTP(w, r)
		}
	}))
	t.Setenv("ASHLAR_BACKUP_ACCESS_KEY", "key")
	t.Setenv("ASHLAR_BACKUP_SECRET_KEY", "secret")
	r, err := ParseURL(server.URL+"/b/k", false)
	if err == nil {
		r.partBytes, r.pause = 1000, time.Millisecond
		err = r.Create(t.Context(), nil, func(w *Upload) error { _, err := w.Write([]byte{2}); return err })
	}
	server.Close()
	if !strings.Contains(fmt.Sprint(err), "exists") || !bytes.Equal(store.objects["k"], []byte{1}) {
		t.Errorf("the object is %v: %v", store.objects["k"], err)
	}
}
