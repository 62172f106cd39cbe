package peers

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/bench/s3"
	"ashlar/internal/integrationtest"
)

func quick(servers ...Server) Options {
	return Options{Servers: servers, Rounds: 2, Count: 8, Timeout: time.Minute, Objects: 4, Progress: func(string) {},
		Rows: []Row{{Operation: s3.Put, ObjectBytes: 4096, Concurrent: 4}, {Operation: s3.Get, ObjectBytes: 1 << 20, Concurrent: 2}}}
}

func TestServersTakeTurns(t *testing.T) {
	t.Parallel()
	a, b := newTestServer(t), newTestServer(t)
	o := quick(a.describe("one"), b.describe("two"))
	o.Servers[0].PIDs = []int{os.Getpid()}
	var said []string
	o.Progress = func(text string) { said = append(said, text) }
	c, err := Run(context.Background(), o)
	if err != nil {
		t.Fatal(err)
	}
	if turns, operations := c.Failures(); turns+operations != 0 {
		t.Errorf("%d turns and %d operations failed:\n%s", turns, operations, strings.Join(said, "\n"))
	}
	if a.left()+b.left() != 0 || a.puts == 0 || b.puts == 0 {
		t.Errorf("left %d and %d", a.left(), b.left())
	}
	var turns []string
	for _, text := range said {
		start, _, _ := strings.Cut(text, ": ")
		turns = append(turns, start)
	}
	if want := []string{
		"round 1 of 2  PUT 4 KiB, 4 clients  one", "round 1 of 2  PUT 4 KiB, 4 clients  two",
		"round 1 of 2  GET 1 MiB, 2 clients  one", "round 1 of 2  GET 1 MiB, 2 clients  two",
		"round 2 of 2  PUT 4 KiB, 4 clients  two", "round 2 of 2  PUT 4 KiB, 4 clients  one",
		"round 2 of 2  GET 1 MiB, 2 clients  two", "round 2 of 2  GET 1 MiB, 2 clients  one",
	}; !slices.Equal(turns, want) {
		t.Errorf("turns:\n%s", strings.Join(turns, "\n"))
	}

	path := filepath.Join(t.TempDir(), "saved.json")
	if err := c.Save(path); err != nil {
		t.Fatal(err)
	}
	if raw, _ := os.ReadFile(path); strings.Contains(string(raw), "hidden-secret") || strings.Contains(string(raw), a.URL) {
		t.Error("the saved comparison has a secret or an address")
	}
	again, err := Load(path)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := printed(t, again), printed(t, c); got != want || !strings.Contains(got, "test/1") {
		t.Errorf("saved and loaded it is\n%s\nwant\n%s", got, want)
	}
}

// printed is the table and the page.
func printed(t *testing.T, c *Comparison) string {
	t.Helper()
	var b strings.Builder
	c.Print(&b)
	if err := c.WritePage(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// readsObject is true after the objects to read were stored.
func readsObject(r *http.Request) bool { return r.Method == "GET" && r.URL.RawQuery == "" }

func TestOthersContinueWithoutADeadServer(t *testing.T) {
	integrationtest.Slow(t, "waits for a server that does not return")
	t.Parallel()
	alive, dies, lies, gone := newTestServer(t), newTestServer(t), newTestServer(t), newTestServer(t)
	gone.Close()
	var once sync.Once
	dies.spoil = func(_ http.ResponseWriter, r *http.Request) bool {
		if readsObject(r) {
			once.Do(func() { go dies.Close() }) // it waits for its requests
		}
		return false
	}
	lies.spoil = func(w http.ResponseWriter, r *http.Request) bool {
		if readsObject(r) {
			w.Write(make([]byte, 1<<20))
		}
		return readsObject(r)
	}
	o := quick(alive.describe("alive"), dies.describe("dies"), lies.describe("lies"), gone.describe("gone"))
	o.Rows, o.Rounds = o.Rows[1:], 1
	c, err := Run(context.Background(), o)
	if err != nil {
		t.Fatal(err)
	}
	for j, want := range []string{"", "offline when the turn ended", "WRONG BYTES", "refused"} {
		turn := c.Rows[0].Turns[j][0]
		if (turn.Report != nil) != (want == "") || !strings.Contains(turn.Failure, want) || strings.Contains(turn.Failure, "\n") {
			t.Errorf("%s: %+v", c.Servers[j].Name, turn)
		}
	}
	if len(c.Leftovers) != 1 || !strings.HasPrefix(c.Leftovers[0], "dies: ") {
		t.Errorf("leftovers: %q", c.Leftovers)
	}
	out := printed(t, c)
	if !strings.Contains(out, "! gone: 1 of 1 turns failed: ") || !strings.Contains(out, `<p class="trouble">lies: 1 of 1 turns failed`) {
		t.Error(out)
	}
}

func TestInterruptedComparisonCleansUp(t *testing.T) {
	t.Parallel()
	a, b := newTestServer(t), newTestServer(t)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	b.spoil = func(_ http.ResponseWriter, r *http.Request) bool {
		if readsObject(r) {
			cancel()
		}
		return false
	}
	o := quick(a.describe("one"), b.describe("two"))
	o.Rows = o.Rows[1:]
	c, err := Run(ctx, o)
	if !errors.Is(err, context.Canceled) || c == nil || !c.Interrupted {
		t.Fatalf("%+v, %v", c, err)
	}
	if a.left()+b.left() != 0 || b.puts != 1+o.Objects {
		t.Errorf("left %d and %d after %d puts", a.left(), b.left(), b.puts)
	}
	if turns := c.Rows[0].Turns; turns[0][0].Report == nil || turns[1][0].Report != nil || turns[1][0].Failure != "" {
		t.Errorf("%+v", turns)
	}
	if out := printed(t, c); !strings.Contains(out, "interrupted") {
		t.Error(out)
	}
}

// TestWhatAServerKeptIsRemovedAtTheEnd: it rejects deletes for as long as its first turn lasts.
func TestWhatAServerKeptIsRemovedAtTheEnd(t *testing.T) {
	t.Parallel()
	a := newTestServer(t)
	var made atomic.Int64
	a.spoil = func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == "PUT" && strings.Count(r.URL.Path, "/") == 1 {
			made.Add(1)
		}
		if r.Method == "POST" && made.Load() == 1 {
			w.WriteHeader(403)
			return true
		}
		return false
	}
	o := quick(a.describe("one"))
	o.Rows = o.Rows[:1]
	c, err := Run(context.Background(), o)
	if err != nil || len(c.Leftovers) != 0 || a.left() != 0 || made.Load() != 2 {
		t.Errorf("%v, leftovers %q, %d left, %d buckets made", err, c.Leftovers, a.left(), made.Load())
	}
	if c.Rows[0].Turns[0][0].Report == nil {
		t.Error("a turn whose objects stay for a while has figures all the same")
	}
}

func TestFileOfServers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "servers.toml")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(`[[server]]
name = "RGW"
endpoints = ["https://127.0.0.1:7443", "https://127.0.0.1:7444"]
access-key = "a"
secret-key = "b"
pids = [1, 2]
insecure = true
`)
	servers, err := ReadServers(path)
	if err != nil || len(servers) != 1 || len(servers[0].Endpoints) != 2 || !slices.Equal(servers[0].PIDs, []int{1, 2}) || !servers[0].Insecure {
		t.Errorf("%+v, %v", servers, err)
	}
	for text, want := range map[string]string{
		"":                                       "no server in it",
		"[[server]]\nsecret = \"hidden\"":        "line 2: unknown key",
		"[[server]]\nsecret-key = hidden":        "line 2",
		"[[server]]\nsecret-key = 12345678":      "line 2: secret-key: want a quoted string",
		"[[server]]\npids = [\"hidden\"]":        "line 2: pids: want a list of numbers",
		"[[server]]\npids = 12345678":            "pids: want a list of numbers",
		"[[server]]\nendpoints = \"http://hid\"": "endpoints: want a list",
		"server = 5":                             "[[server]]",
	} {
		write(text)
		_, err := ReadServers(path)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hid") || strings.Contains(err.Error(), "12345678") {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

// TestMistakesAreFoundBeforeTheFirstTurn: nothing listens at these addresses, and nothing is sent.
func TestMistakesAreFoundBeforeTheFirstTurn(t *testing.T) {
	good := Server{Name: "good", Endpoints: []string{"http://127.0.0.1:1"}, AccessKey: "a", SecretKey: "b"}
	for want, change := range map[string]func(*Server){
		"two servers are called good": func(*Server) {},
		"server 2 has no name":        func(s *Server) { s.Name = " " },
		"server x, PUT 4 KiB, 4 clients: process 1073741824 does not run": func(s *Server) { s.Name, s.PIDs = "x", []int{1 << 30} },
		"server x, PUT 4 KiB, 4 clients: no access key":                   func(s *Server) { s.Name, s.AccessKey = "x", "" },
		"want http://host:port":                                           func(s *Server) { s.Name, s.Endpoints = "x", []string{"127.0.0.1:9000"} },
		"ca-file: ":                                                       func(s *Server) { s.Name, s.CAFile = "x", "/missing" },
	} {
		bad := good
		change(&bad)
		if c, err := Run(context.Background(), quick(good, bad)); c != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
