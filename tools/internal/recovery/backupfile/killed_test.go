package backupfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/tools/internal/cli/ui"
)

// killed runs a command that ends with runtime.Goexit. Like a kill, that only closes its files.
func killed(command func()) {
	var wg sync.WaitGroup
	wg.Go(command)
	wg.Wait()
}

func age(t *testing.T, dir string) {
	for _, path := range withPrefix(dir) {
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(-2*abandonedAfter)); err != nil {
			t.Error(err)
		}
	}
}

func TestAKilledFileContinues(t *testing.T) {
	dir := t.TempDir() + "/"
	write := func(f *os.File, w io.Writer) error {
		_, errSeek := f.Seek(0, io.SeekEnd)
		_, err := io.WriteString(w, "row ")
		return errors.Join(errSeek, err)
	}
	for _, name := range []string{"a", "abandoned"} {
		killed(func() {
			t.Error(Create(dir+name, func(f *os.File, w io.Writer) error {
				err := errors.Join(write(f, w), os.WriteFile(dir+".new-"+f.Name()[len(dir):]+".snapshot-1", nil, 0o600))
				if err == nil {
					runtime.Goexit()
				}
				return err
			}))
		})
	}
	err := Create(dir+"a", func(f *os.File, w io.Writer) error {
		age(t, dir)
		if err := Create(dir+"a", write); !errors.Is(err, errClaimed) {
			t.Errorf("a second command: %v", err)
		}
		return errors.Join(Create(dir+"b", write), write(f, w))
	})
	if got, _ := os.ReadFile(dir + "a"); err != nil || string(got) != "row row " {
		t.Errorf("%q: %v", got, err)
	}
	err = Create(dir+"c", func(*os.File, io.Writer) error { return os.WriteFile(dir+"c", []byte("good"), 0o600) })
	if got, _ := os.ReadFile(dir + "c"); !errors.Is(err, os.ErrExist) || string(got) != "good" {
		t.Errorf("a file that appeared meanwhile has %q: %v", got, err)
	}
	if files := withPrefix(dir); !slices.Equal(files, []string{dir + "a", dir + "b", dir + "c"}) {
		t.Errorf("left: %q", files)
	}
}

func TestAKilledUploadContinuesOrIsAborted(t *testing.T) {
	t.Setenv("ASHLAR_BACKUP_ACCESS_KEY", "key")
	t.Setenv("ASHLAR_BACKUP_SECRET_KEY", "secret")
	content := make([]byte, 4500)
	rand.NewChaCha8([32]byte{}).Read(content)
	const first, newer = "ashlar-a-20200101T000000.000Z.bak", "ashlar-a-20200101T000001.000Z.bak"
	for _, name := range []string{"continued", "restarted", "expired", "damaged", "lost part", "another cluster"} {
		t.Run(name, func(t *testing.T) {
			dir, store, aborted := t.TempDir()+"/", &flakyStore{objects: map[string][]byte{newer: {1}}}, false
			t.Setenv("STATE_DIRECTORY", dir)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				store.Lock()
				aborted = aborted || r.Method == http.MethodDelete && r.URL.RequestURI() == "/b/"+first+"?uploadId=u"
				store.Unlock()
				store.ServeHTTP(w, r)
			}))
			defer server.Close()
			r, err := ParseURL(server.URL+"/b", true)
			if err != nil {
				t.Fatal(err)
			}
			r.partBytes, r.pause = 1000, time.Millisecond
			killed(func() {
				t.Error(r.at(first).upload(t.Context(), "prefix "+namePrefix("a"), nil, func(u *Upload) error {
					u.Write(content[:2300])
					u.Mark(func() ([]byte, error) { return []byte("here"), nil })
					u.Write(make([]byte, 3000))
					if _, err := r.Rotate(t.Context(), "a", 1, nil, nil, nil); !errors.Is(err, errClaimed) {
						t.Errorf("a second command: %v", err)
					}
					u.Flush()
					runtime.Goexit()
					return nil
				}))
			})
			cluster := "a"
			switch name {
			case "expired":
				store.Lock()
				store.parts = nil
				store.Unlock()
			case "damaged", "lost part":
				claimed := withPrefix(dir)[0]
				c := readCheckpoint(claimed)
				if name == "damaged" {
					c.Tail[0]++
				} else {
					c.Parts = c.Parts[:1]
				}
				b, _ := json.Marshal(c)
				if err := os.WriteFile(claimed+checkpointSuffix, b, 0o600); err != nil {
					t.Fatal(err)
				}
			case "another cluster":
				cluster = "b"
				age(t, dir)
			}
			var got []byte
			_, err = r.Rotate(t.Context(), cluster, 1, nil, func(u *Upload) (err error) {
				if name == "restarted" {
					err = u.Restart()
				}
				_, errWrite := u.Write(content[map[string]int{"here": 2300}[string(u.Position())]:])
				return errors.Join(err, errWrite)
			}, func(in io.Reader) (err error) { got, err = io.ReadAll(in); return err })
			if files := withPrefix(dir); err != nil || !bytes.Equal(got, content) || len(files) > 0 {
				t.Errorf("%d bytes: %v; left: %q", len(got), err, files)
			}
			store.Lock()
			defer store.Unlock()
			if want := name == "continued"; aborted == want || (store.objects[first] != nil) != want || want && store.objects[newer] == nil {
				t.Errorf("aborted: %v; the first backup has %d bytes, a newer one %d", aborted, len(store.objects[first]), len(store.objects[newer]))
			}
		})
	}
}

func TestAnUploadThatCannotBeAbortedBlocksNoBackup(t *testing.T) {
	dir, store := t.TempDir()+"/", &flakyStore{objects: map[string][]byte{}}
	t.Setenv("STATE_DIRECTORY", dir)
	t.Setenv("ASHLAR_BACKUP_ACCESS_KEY", "key")
	t.Setenv("ASHLAR_BACKUP_SECRET_KEY", "secret")
	var down atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() || r.Method == http.MethodDelete {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		store.ServeHTTP(w, r)
	}))
	defer server.Close()
	r, err := ParseURL(server.URL+"/b/k", false)
	if err != nil {
		t.Fatal(err)
	}
	r.partBytes, r.pause = 1000, time.Millisecond
	killed(func() { t.Error(r.Create(t.Context(), nil, func(*Upload) error { runtime.Goexit(); return nil })) })
	var out strings.Builder
	for _, outage := range []bool{true, false} { // an outage keeps the checkpoint
		down.Store(outage)
		err := r.Create(t.Context(), ui.NewProgress(&out), func(u *Upload) error { _, err := u.Write([]byte{1}); return err })
		if files := withPrefix(dir); (err != nil) != outage || (len(files) > 0) != outage || strings.Contains(out.String(), "warning") == outage {
			t.Errorf("outage: %v; %v; left: %q; printed %q", outage, err, files, &out)
		}
	}
}
