package floor

import (
	"encoding/xml"
	"errors"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const pageKeys = 1000

// failure is an error with its own status.
type failure int

func (f failure) Error() string { return http.StatusText(int(f)) }

// handler has the index of all objects.
type handler struct {
	Options
	store *store
	mu    struct {
		sync.Mutex
		buckets map[string]bool
		objects map[string]*object         // by path
		uploads map[string]map[int]*object // the parts, by path
		sorted  []string                   // the paths, and some deleted ones; nil if one was added
	}
}

// object does not change once it is in the index.
type object struct {
	bytes   int64
	etag    string
	stripes []*stripe
}

func newHandler(o Options, s *store) *handler {
	h := &handler{Options: o, store: s}
	h.mu.buckets, h.mu.objects, h.mu.uploads = map[string]bool{}, map[string]*object{}, map[string]map[int]*object{}
	return h
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := r.Context().Value(sessionKey{}).(*session)
	w.Header().Set("Server", "floor")
	var err error
	switch _, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/"); {
	case !c.signed(r, h.SecretKey):
		err = failure(http.StatusForbidden)
	case key == "":
		err = h.serveBucket(c, w, r)
	case r.URL.RawQuery != "":
		err = h.serveUpload(c, w, r)
	default:
		err = h.serveObject(c, w, r)
	}
	if err != nil {
		status := failure(http.StatusInternalServerError)
		errors.As(err, &status)
		w.WriteHeader(int(status))
		fmt.Fprintf(w, "<Error><Message>%s</Message></Error>", html.EscapeString(err.Error()))
	}
}

func (h *handler) serveObject(c *session, w http.ResponseWriter, r *http.Request) error {
	if h.Encryption != "" {
		w.Header().Set("X-Amz-Server-Side-Encryption", h.Encryption)
	}
	source := r.Header.Get("X-Amz-Copy-Source")
	switch {
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
		return h.get(c, w, r)
	case r.Method == http.MethodDelete:
		if err := h.delete(c, r.URL.Path); err != nil {
			return err
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	case r.Method != http.MethodPut:
		return failure(http.StatusNotImplemented)
	case source != "":
		return h.copy(c, w, source, r.URL.Path)
	}
	o, err := h.receive(c, w, r)
	if err == nil {
		h.insert(r.URL.Path, o)
	}
	return err
}

func (h *handler) insert(path string, o *object) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.objects[path], h.mu.sorted = o, nil
}

func (h *handler) find(path string) (*object, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if o := h.mu.objects[path]; o != nil {
		return o, nil
	}
	return nil, failure(http.StatusNotFound)
}

func (h *handler) delete(c *session, paths ...string) error {
	h.mu.Lock()
	for _, path := range paths {
		delete(h.mu.objects, path)
	}
	h.mu.Unlock()
	return h.store.commit(c)
}

func (h *handler) get(c *session, w http.ResponseWriter, r *http.Request) error {
	o, err := h.find(r.URL.Path)
	if err != nil {
		return err
	}
	w.Header().Set("ETag", o.etag)
	w.Header().Set("Content-Length", strconv.FormatInt(o.bytes, 10))
	if r.Method == http.MethodHead {
		return nil
	}
	if c.socket != nil {
		c.socket.batch(true)
		defer c.socket.batch(false)
	}
	for _, st := range o.stripes {
		if h.store.read(c, st, w) != nil {
			panic(http.ErrAbortHandler) // the status may have been sent; the client sees a short body
		}
	}
	w.(http.Flusher).Flush()
	return nil
}

func (h *handler) copy(c *session, w http.ResponseWriter, source, target string) error {
	source, err := url.PathUnescape(source)
	if err != nil {
		return failure(http.StatusBadRequest)
	}
	o, err := h.find(source)
	if err != nil {
		return err
	}
	stripes, err := h.store.copy(c, o.stripes)
	if err != nil {
		return err
	}
	h.insert(target, &object{bytes: o.bytes, etag: o.etag, stripes: stripes})
	fmt.Fprintf(w, "<CopyObjectResult><ETag>%s</ETag></CopyObjectResult>", o.etag)
	return nil
}

func (h *handler) serveBucket(c *session, w http.ResponseWriter, r *http.Request) error {
	bucket := strings.TrimSuffix(r.URL.Path, "/") + "/"
	if r.Method == http.MethodPost {
		var doc struct{ Object []struct{ Key string } }
		if xml.NewDecoder(r.Body).Decode(&doc) != nil {
			return failure(http.StatusBadRequest)
		}
		var paths []string
		for _, o := range doc.Object {
			paths = append(paths, bucket+o.Key)
		}
		if err := h.delete(c, paths...); err != nil {
			return err
		}
		io.WriteString(w, "<DeleteResult></DeleteResult>")
		return nil
	}
	h.mu.Lock()
	switch {
	case r.Method == http.MethodPut: // also its encryption, which Options has decided
		h.mu.buckets[bucket] = true
	case !h.mu.buckets[bucket]:
		h.mu.Unlock()
		return failure(http.StatusNotFound)
	case r.Method == http.MethodDelete:
		delete(h.mu.buckets, bucket)
		if len(h.mu.buckets)+len(h.mu.objects)+len(h.mu.uploads) == 0 {
			h.store.reuse()
		}
	case r.Method == http.MethodGet:
		c.text = h.appendPageLocked(c.text[:0], bucket, r.URL.Query())
	}
	h.mu.Unlock()
	if r.Method == http.MethodGet {
		w.Header().Set("Content-Length", strconv.Itoa(len(c.text)))
		w.Write(c.text)
	}
	return nil
}

// appendPageLocked ignores the delimiter. A continuation token is the first key of its page.
func (h *handler) appendPageLocked(b []byte, bucket string, query url.Values) []byte {
	if h.mu.sorted == nil {
		h.mu.sorted = slices.Sorted(maps.Keys(h.mu.objects))
	}
	prefix, modified := bucket+query.Get("prefix"), time.Now().UTC().Format(time.RFC3339)
	first, _ := slices.BinarySearch(h.mu.sorted, max(prefix, bucket+query.Get("continuation-token")))
	b = append(b, "<ListBucketResult>"...)
	count := 0
	for _, path := range h.mu.sorted[first:] {
		o, key := h.mu.objects[path], strings.TrimPrefix(path, bucket)
		if !strings.HasPrefix(path, prefix) {
			break
		} else if o == nil {
			continue
		}
		count++
		if count > pageKeys {
			b = appendAll(b, "<IsTruncated>true</IsTruncated><NextContinuationToken>", html.EscapeString(key), "</NextContinuationToken>")
			break
		}
		b = appendAll(b, "<Contents><Key>", url.QueryEscape(key), "</Key><LastModified>", modified, "</LastModified><ETag>", o.etag, "</ETag><Size>")
		b = append(strconv.AppendInt(b, o.bytes, 10), "</Size><StorageClass>STANDARD</StorageClass></Contents>"...)
	}
	return append(b, "</ListBucketResult>"...)
}
