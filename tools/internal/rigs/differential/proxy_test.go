//go:build integration

package differential

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
)

// proxy is a URL behind which the store can change, and which can falsify responses.
type proxy struct {
	url string
	// thrifty rejects the requests for MinIO's identity providers. Their key derivations cost more than the rest of a run.
	thrifty bool
	// busy is held for reading by each request, and for writing to change the rest.
	busy   sync.RWMutex
	target string
	// falsify returns a response in place of the store's, or nil. Forward asks the store.
	falsify func(r *http.Request, forward func() response) *response
}

// newProxy returns one that is thrifty, except for every tenth seed.
func (w *world) newProxy() *proxy {
	p := &proxy{thrifty: w.seed%10 != 0}
	server := httptest.NewServer(p)
	w.t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

// point also waits until the store has responded to all requests, including those of a killed client.
func (p *proxy) point(target string, falsify func(*http.Request, func() response) *response) {
	p.busy.Lock()
	defer p.busy.Unlock()
	p.target, p.falsify = target, falsify
}

// before returns a store under the proxy's URL.
func (p *proxy) before(s *site) *site {
	other := *s
	other.url = p.url
	return &other
}

var badGateway = response{status: http.StatusBadGateway}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	p.busy.RLock()
	defer p.busy.RUnlock()
	forward := sync.OnceValue(func() response {
		if err != nil || p.target == "" {
			return badGateway
		}
		if p.thrifty && strings.Contains(r.URL.Path, "/idp-config/") {
			return response{status: http.StatusForbidden}
		}
		return p.forward(r, body)
	})
	r.Body = io.NopCloser(bytes.NewReader(body))
	var resp *response
	if p.falsify != nil {
		resp = p.falsify(r, forward)
	}
	if resp == nil {
		resp = new(forward())
	}
	maps.Copy(w.Header(), resp.header)
	if r.Method != "HEAD" || resp.header == nil {
		w.Header().Set("Content-Length", strconv.Itoa(len(resp.body)))
	}
	w.WriteHeader(resp.status)
	_, _ = io.WriteString(w, resp.body) // the client may have been killed
}

func (p *proxy) forward(r *http.Request, body []byte) response {
	req, err := http.NewRequestWithContext(context.Background(), r.Method, p.target+r.RequestURI, bytes.NewReader(body))
	if err != nil {
		return badGateway
	}
	req.Host, req.Header = r.Host, r.Header.Clone()
	if r.Method == "GET" || r.Method == "HEAD" {
		req.Header["Idempotency-Key"] = nil // repeats it if MinIO has just closed the connection
	}
	resp, err := client.Do(req)
	if err != nil {
		return badGateway
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return badGateway
	}
	return response{resp.StatusCode, resp.Header, string(text)}
}

// classOf says what a request reads, or returns "" if it may write.
func classOf(r *http.Request) string {
	_, key, _ := strings.Cut(r.URL.Path[1:], "/")
	q := r.URL.Query()
	switch {
	case r.Method == "POST" && r.URL.Path == "/":
		if action := r.PostFormValue("Action"); strings.HasPrefix(action, "List") || strings.HasPrefix(action, "Get") {
			return "identities"
		}
		return ""
	case r.Method != "GET" && r.Method != "HEAD":
		return ""
	case strings.HasPrefix(r.URL.Path, "/minio/"):
		return "admin"
	case r.URL.Path == "/":
		return "buckets"
	case key != "" && q.Has("tagging"):
		return "tags"
	case key != "":
		return "objects"
	case len(q) != 1 || q.Has("versions") || q.Has("list-type"):
		return "listings"
	case q.Has("versioning"):
		return "versioning"
	}
	return "settings"
}

// lieClasses are the requests that get a wrong response in one run.
var lieClasses = []string{"buckets", "admin", "versioning", "settings", "settings", "settings", "listings", "listings", "listings objects", "objects", "tags"}

const forbidden = "an empty 403"

// lies are what a proxy or another server sends in place of a response. None proves that something is absent.
var lies = map[string]func(real response) response{
	"an empty 200": func(response) response { return response{status: 200} },
	"an empty 204": func(response) response { return response{status: 204} },
	"an empty 404": func(response) response { return response{status: 404} },
	forbidden:      func(response) response { return response{status: 403} },
	"a page with 200": func(response) response {
		return response{status: 200, body: "<html><body>Sign in</body></html>"}
	},
	"a page with 404": func(response) response {
		return response{status: 404, body: "<html><body><h1>404 Not Found</h1></body></html>"}
	},
	"JSON with 404": func(response) response { return response{status: 404, body: `{"message":"no route"}`} },
	"another document": func(response) response {
		return response{status: 200, body: "<LocationConstraint>eu-west-1</LocationConstraint>"}
	},
	"half of the response": func(r response) response {
		r.body = r.body[:len(r.body)/2]
		return r
	},
}
