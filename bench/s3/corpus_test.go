package s3

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func testCorpus(t *testing.T) (*Corpus, []byte) {
	dir, data := t.TempDir(), make([]byte, corpusBytesMin+3)
	contentOf(1, "corpus").fill(data, 0)
	for name, part := range map[string][]byte{"a": data[:1000], "b": data[1000:]} {
		if err := os.WriteFile(filepath.Join(dir, name), part, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := ReadCorpus([]string{filepath.Join(dir, "a")}); err == nil || !strings.Contains(err.Error(), "1000 bytes") {
		t.Errorf("a short corpus: %v", err)
	}
	c, err := ReadCorpus([]string{dir})
	if err != nil {
		t.Fatal(err)
	}
	return c, data
}

func TestObjectsArePartsOfTheCorpus(t *testing.T) {
	c, data := testCorpus(t)
	r := &run{Options: Options{Corpus: c}}
	whole, part := make([]byte, 2*len(data)), make([]byte, 100)
	r.contentOf("key").fill(whole, 0)
	if at := bytes.Index(bytes.Repeat(data, 2), whole[:64]); at < 0 || !bytes.HasPrefix(bytes.Repeat(data, 3)[at:], whole) {
		t.Error("the object is not a part of the repeated corpus")
	}
	r.contentOf("key").from(corpusBytesMin).fill(part, 16)
	if !bytes.HasPrefix(whole[corpusBytesMin+16:], part) {
		t.Error("the bytes differ from an offset")
	}
	r.contentOf("other").fill(part, 0)
	if bytes.HasPrefix(whole, part) {
		t.Error("two objects are equal")
	}
	for _, operation := range []string{Put, Get} {
		o := newTestServer(t).options(operation)
		o.Corpus, o.Bytes, o.Objects, o.Count, o.Verify = c, 300_000, 2, 2, true
		if rep, err := Run(t.Context(), o); err != nil || rep.Errors() > 0 {
			t.Errorf("%s: %v", operation, err)
		}
	}
}

func TestASampleCoversTheCorpus(t *testing.T) {
	c, data := testCorpus(t)
	s := newTestServer(t)
	o := s.options(Put)
	o.Corpus, o.Bytes = c, corpusBytesMin/2
	starts := map[int]bool{}
	err := StoreSample(t.Context(), o, func(total int64) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, objects := range s.buckets {
			for _, content := range objects {
				starts[bytes.Index(data, content[:64])], total = true, total-int64(len(content))
			}
		}
		if total != 0 {
			t.Errorf("the total is off by %d", total)
		}
		return nil
	})
	if err != nil || len(starts) != 2 || !starts[0] || !starts[len(data)/2] {
		t.Errorf("objects start at %v: %v", starts, err)
	}
}
