package dev

import (
	"bytes"
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"ashlar/placement/health"
	"ashlar/tools/operate"
)

// Verbs that break and mend a running cluster.
const (
	KillDisk    = "kill-disk"
	ReviveDisk  = "revive-disk"
	ReplaceDisk = "replace-disk"
	KillHost    = "kill-host"
	ReviveHost  = "revive-host"
)

// Verbs lists them in the order of the help text.
var Verbs = []string{KillDisk, ReviveDisk, ReplaceDisk, KillHost, ReviveHost}

// target is a running cluster as its admin listener sees it.
type target interface {
	Status(ctx context.Context) (health.Status, error)
	// Fault applies one of Verbs to the named disk or host. The error names
	// what exists when the name is unknown.
	Fault(ctx context.Context, verb, name string) error
	// Add adds a host or a disk.
	Add(ctx context.Context, name string, diskBytes int64) error
	// Ask answers a question of package operate with JSON.
	Ask(ctx context.Context, question string, args []string) ([]byte, error)
}

const (
	adminTimeout  = 15 * time.Second
	adminBytesMax = 64 << 10
)

// serveAdmin answers status and fault requests until ctx ends, and /metrics if there are
// any. Whoever asks must show the cluster's secret key.
func serveAdmin(ctx context.Context, l net.Listener, secret string, t target, metrics prometheus.Gatherer) error {
	mux := http.NewServeMux()
	if metrics != nil {
		mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{}))
	}
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, r *http.Request) {
		s, err := t.Status(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(s)
	})
	handlePost(mux, "/v1/fault", `{"verb":…,"name":…}`, func(ctx context.Context, f fault) ([]byte, error) {
		return nil, t.Fault(ctx, f.Verb, f.Name)
	})
	handlePost(mux, "/v1/add", `{"name":…,"disk_bytes":…}`, func(ctx context.Context, a addition) ([]byte, error) {
		return nil, t.Add(ctx, a.Name, a.DiskBytes)
	})
	handlePost(mux, "/v1/ask", `{"question":…,"args":[…]}`, func(ctx context.Context, q question) ([]byte, error) {
		return t.Ask(ctx, q.Question, q.Args)
	})
	server := &http.Server{
		Handler:           authorized(secret, mux),
		ReadHeaderTimeout: adminTimeout,
		ReadTimeout:       adminTimeout,
		MaxHeaderBytes:    adminBytesMax,
	}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// handlePost serves a call whose body is JSON of the given form. Its response is JSON, or empty.
func handlePost[T any](mux *http.ServeMux, path, form string, do func(context.Context, T) ([]byte, error)) {
	mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		var request T
		if err := json.NewDecoder(io.LimitReader(r.Body, adminBytesMax)).Decode(&request); err != nil {
			http.Error(w, "want "+form+": "+err.Error(), http.StatusBadRequest)
		} else if b, err := do(r.Context(), request); err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
		} else if b != nil {
			w.Header().Set("Content-Type", "application/json")
			w.Write(b)
		}
	})
}

type question struct {
	Question string   `json:"question"`
	Args     []string `json:"args"`
}

type fault struct {
	Verb string `json:"verb"`
	Name string `json:"name"`
}

// authorized lets only requests through that carry the secret.
func authorized(secret string, next http.Handler) http.Handler {
	want := []byte("Bearer " + secret)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), want) != 1 {
			http.Error(w, "the Authorization header must carry the cluster's secret key", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// Remote speaks to the admin listener of a running cluster.
type Remote struct {
	URL, Secret string
}

// existingState is loadState for a directory that must have a cluster. Advice ends the error if not.
func existingState(dir, advice string) (*state, error) {
	s, err := loadState(dir)
	if err == nil && s == nil {
		err = fmt.Errorf("no dev cluster in %s%s", dir, advice)
	}
	return s, err
}

// Find returns the running cluster of a directory.
func Find(dir string) (*Remote, error) {
	s, err := existingState(dir, ": start one with `ashlar dev`, or name its directory with --dir")
	if err != nil {
		return nil, err
	}
	if s.Admin == "" {
		return nil, fmt.Errorf("the dev cluster in %s has never come up: start it with `ashlar dev --dir %s`", dir, dir)
	}
	return &Remote{URL: "http://" + s.Admin, Secret: s.SecretKey}, nil
}

// MembersOf returns the addresses of the placement members of the dev cluster in
// a directory.
func MembersOf(dir string) ([]string, error) {
	s, err := existingState(dir, "")
	if err != nil {
		return nil, err
	}
	var members []string
	for i := range s.Members {
		if port, ok := s.Ports[fmt.Sprintf("p%d.rpc", i+1)]; ok {
			members = append(members, fmt.Sprintf("127.0.0.1:%d", port))
		}
	}
	return members, nil
}

// DisksOf returns the devices and files that are the disks of the dev cluster in a directory.
func DisksOf(dir string) ([]string, error) {
	s, err := existingState(dir, ": name its directory with --dir, or the devices")
	if err != nil {
		return nil, err
	}
	cfg := Config{Dir: dir, Zones: s.Zones, Hosts: s.Hosts, Disks: s.Disks, Devices: s.Devices, added: s.Added}
	var paths []string
	for _, host := range cfg.layout() {
		for _, disk := range host.Disks {
			paths = append(paths, disk.Path)
		}
	}
	return paths, nil
}

// GatewaysOf returns the URLs of the gateways of the dev cluster in a directory, and
// its root key.
func GatewaysOf(dir string) (urls []string, accessKey, secretKey string, err error) {
	if _, err := Find(dir); err != nil {
		return nil, "", "", err
	}
	s, err := loadState(dir)
	if err != nil {
		return nil, "", "", err
	}
	urls = []string{"http://" + s.S3}
	for _, name := range numbered("g", s.Gateways)[1:] {
		if port, ok := s.Ports[name+".s3"]; ok {
			urls = append(urls, fmt.Sprintf("http://127.0.0.1:%d", port))
		}
	}
	return urls, s.AccessKey, s.SecretKey, nil
}

// Status asks for the health of the cluster.
func (r *Remote) Status(ctx context.Context) (health.Status, error) {
	var s health.Status
	b, err := r.call(ctx, 2*adminTimeout, http.MethodGet, "/v1/status", nil)
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal(b, &s)
}

// Fault applies one of Verbs.
func (r *Remote) Fault(ctx context.Context, verb, name string) error {
	_, err := r.post(ctx, startTimeout+adminTimeout, "/v1/fault", fault{verb, name})
	return err
}

// Add adds a host, for example b3, or a disk, b1/d05; 0 bytes are as many as the others have.
func (r *Remote) Add(ctx context.Context, name string, diskBytes int64) error {
	_, err := r.post(ctx, startTimeout, "/v1/add", addition{name, diskBytes})
	return err
}

// Ask asks a question of package operate. The answer is JSON.
func (r *Remote) Ask(ctx context.Context, what string, args []string) ([]byte, error) {
	return r.post(ctx, operate.CallMax+adminTimeout, "/v1/ask", question{what, args})
}

func (r *Remote) post(ctx context.Context, limit time.Duration, path string, request any) ([]byte, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	return r.call(ctx, limit, http.MethodPost, path, body)
}

func (r *Remote) call(ctx context.Context, limit time.Duration, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(r.URL, "/")+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+r.Secret)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, fmt.Errorf("nothing responds at %s (%w): is the cluster running?", r.URL, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, 16<<20))
	if err == nil && resp.StatusCode/100 != 2 {
		err = errors.New(strings.TrimSpace(string(b)))
	}
	return b, err
}
