package seeded

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var relinkErr error

func TestMain(m *testing.M) {
	relinkErr = Relink()
	m.Run()
}

// Each of these notes numbers in an order that the ordinary runtime does not repeat.
var choices = map[string]func(note func(int)){
	"math/rand": func(note func(int)) { note(rand.Int()) },
	"map": func(note func(int)) {
		m := map[int]bool{}
		for i := range 100 {
			m[i] = true
		}
		for i := range m {
			note(i)
		}
	},
	"select": func(note func(int)) {
		ready := make(chan int)
		close(ready)
		for range 100 {
			select {
			case <-ready:
				note(0)
			case <-ready:
				note(1)
			}
		}
	},
	"timers and contexts": func(note func(int)) {
		var wg sync.WaitGroup
		parent, cancel := context.WithCancel(context.Background())
		for i := range 400 { // more than the queue of a processor holds
			wg.Go(func() {
				select {
				case <-time.After(time.Second):
				case <-time.After(time.Hour):
				}
				child, cancel := context.WithCancel(parent)
				defer cancel()
				<-child.Done()
				note(i)
			})
		}
		time.Sleep(time.Minute)
		runtime.GC()
		cancel()
		wg.Wait()
	},
}

func TestTheSeedDecides(t *testing.T) {
	if errors.Is(relinkErr, ErrUnsupported) {
		t.Skip(relinkErr)
	} else if relinkErr != nil {
		t.Fatal(relinkErr)
	}
	for name, choose := range choices {
		order := func(seed uint64) (all []int) {
			Run(seed, func() {
				synctest.Test(t, func(*testing.T) { choose(func(n int) { all = append(all, n) }) })
			})
			return all
		}
		first := order(1)
		if slices.Equal(first, order(2)) {
			t.Errorf("%s: two seeds give the same order", name)
		}
		if again := order(1); !slices.Equal(first, again) {
			t.Errorf("%s: one seed gives\n%v and\n%v", name, first, again)
		}
	}
}

func TestTemporaryNamesDoNotRepeat(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		Run(1, func() {
			synctest.Test(t, func(t *testing.T) {
				if _, err := os.MkdirTemp(dir, ""); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestAnEditThatDoesNotFitNamesItsText(t *testing.T) {
	sources := t.TempDir()
	if err := os.WriteFile(filepath.Join(sources, "a.go"), []byte("twice twice"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, old := range []string{"never", "twice"} {
		_, err := writeOverlay(sources, t.TempDir(), []edit{{"a.go", old, "new"}})
		if !strings.Contains(fmt.Sprint(err), old) {
			t.Errorf("an edit of %q: got %v", old, err)
		}
	}
}
