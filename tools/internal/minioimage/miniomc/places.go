package miniomc

// What an operand names, and what lies below it.

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/ui"
)

// place is ALIAS/BUCKET/KEY or a part of that, or a local file.
type place struct {
	// name is as the user wrote it.
	name string
	// server is nil for a local file.
	*server
	bucket, key string
	file        string
}

func (s *session) place(name string) place {
	first, rest, _ := strings.Cut(name, "/")
	a, ok := s.aliases[first]
	if !ok {
		return place{name: name, file: s.Path(name)}
	}
	for strings.Contains(rest, "//") { // a script has joined two parts with slashes of their own
		rest = strings.ReplaceAll(rest, "//", "/")
	}
	p := place{name: name, server: s.serverOf(first, a)}
	p.bucket, p.key, _ = strings.Cut(rest, "/")
	return p
}

// asFolder adds the final slash to a name that is not empty.
func asFolder(name string) string {
	if name == "" || strings.HasSuffix(name, "/") {
		return name
	}
	return name + "/"
}

// folder returns the bucket and key as the name of a folder, or "" for an entire server.
func (p place) folder() string { return asFolder(asFolder(p.bucket) + p.key) }

// below takes p as a folder.
func (p place) below(name string) place {
	p.name = asFolder(p.name) + name
	switch {
	case p.server == nil:
		p.file = filepath.Join(p.file, name)
	case p.bucket == "":
		p.bucket, p.key, _ = strings.Cut(name, "/")
	default:
		p.key = asFolder(p.key) + name
	}
	return p
}

func (p place) needServer() error {
	if p.server == nil {
		first, _, _ := strings.Cut(p.name, "/")
		return errNoAlias(first)
	}
	return nil
}

func (p place) needBucket() error {
	if p.server != nil && p.bucket == "" {
		return errors.New("the bucket's name is missing: want ALIAS/BUCKET")
	}
	return p.needServer()
}

// needAllParts keeps BUCKET/$UNSET/ from meaning the entire bucket, in a command that deletes or grants.
func (p place) needAllParts() error {
	if strings.Contains(p.name, "//") {
		return errors.New("the path has an empty part: set the script's variable, or remove the second slash")
	}
	return nil
}

// objectCall is a request for the object, or without a key for the bucket.
func (p place) objectCall(method string, parameters ...string) s3client.Call {
	return s3client.Call{Method: method, Bucket: p.bucket, Key: p.key, Query: query(parameters...)}
}

func (p place) bucketCall(method string, parameters ...string) s3client.Call {
	return s3client.Call{Method: method, Bucket: p.bucket, Query: query(parameters...)}
}

func (p place) explain(err error) error {
	if err != nil {
		return fmt.Errorf("`%s`: %w", p.name, err)
	}
	return nil
}

// onEach continues after an operand has failed.
func onEach(run func(*session, place) error) func(*session) error {
	return func(s *session) error {
		var all []error
		for _, name := range s.Operands {
			p := s.place(name)
			all = append(all, p.explain(run(s, p)))
		}
		return errors.Join(all...)
	}
}

func onBucket(operand int, run func(*session, place) error) func(*session) error {
	return func(s *session) error {
		p := s.place(s.Operands[operand])
		if err := p.needBucket(); err != nil {
			return err
		}
		return p.explain(run(s, p))
	}
}

func onServer(run func(*session, *server) error) func(*session) error {
	return func(s *session) error {
		p := s.place(s.Operands[0])
		if err := p.needServer(); err != nil {
			return err
		}
		return run(s, p.server)
	}
}

// entry is an object, a file, or with a final slash a folder. Key is relative to what was listed.
type entry s3client.Entry

func (e entry) isFolder() bool { return e.Key == "" || strings.HasSuffix(e.Key, "/") }

var errNotFound = errors.New("the object does not exist")

// head returns errNotFound unless p is an object or a file.
func (p place) head() (entry, http.Header, error) {
	e := entry{Key: filepath.Base(p.name)}
	if p.server == nil {
		info, err := os.Stat(p.file)
		if errors.Is(err, fs.ErrNotExist) || err == nil && info.IsDir() {
			return e, nil, errNotFound
		} else if err != nil {
			return e, nil, err
		}
		e.Size, e.LastModified = info.Size(), info.ModTime()
		return e, nil, nil
	}
	if p.key == asFolder(p.key) {
		return e, nil, errNotFound
	}
	resp, err := p.open(p.objectCall(http.MethodHead))
	if s3client.StatusOf(err) == http.StatusNotFound {
		return e, nil, errNotFound
	} else if err != nil {
		return e, nil, err
	}
	e.Size, e.ETag = resp.ContentLength, strings.Trim(resp.Header.Get("ETag"), `"`)
	e.LastModified, err = http.ParseTime(resp.Header.Get("Last-Modified"))
	return e, resp.Header, cmp.Or(err, resp.Body.Close())
}

// isFolder reports whether p is a directory, a bucket, or a prefix with objects below it.
func (p place) isFolder() bool {
	if p.server == nil {
		info, err := os.Stat(p.file)
		return err == nil && info.IsDir()
	}
	return p.key == "" || p.walk(oneLevel, func(entry) error { return fs.SkipAll }) == fs.SkipAll
}

// scope is what a listing covers.
type scope int

const (
	oneLevel scope = iota
	allLevels
	allVersions
)

// walk passes what lies in the folder p.
func (p place) walk(scope scope, visit func(entry) error) error {
	switch {
	case p.server == nil:
		return p.walkFiles(scope, visit)
	case p.bucket != "":
		return p.walkPrefix(asFolder(p.key), scope, visit)
	case p.key != "":
		return p.needBucket()
	}
	all, err := s3client.ListBuckets(nil, p.list)
	if err != nil {
		return err
	}
	for _, b := range all.Buckets {
		if err := p.descend(entry{Key: b.Name + "/", LastModified: b.Created()}, scope, visit); err != nil {
			return err
		}
	}
	return nil
}

func (p place) descend(folder entry, scope scope, visit func(entry) error) error {
	if scope == oneLevel {
		return visit(folder)
	}
	return p.below(folder.Key).walk(scope, func(e entry) error {
		e.Key = folder.Key + e.Key
		return visit(e)
	})
}

// walkFiles follows links to files, but not to directories.
func (p place) walkFiles(scope scope, visit func(entry) error) error {
	files, err := os.ReadDir(p.file)
	if err != nil {
		return err
	}
	for _, file := range files {
		info, err := os.Stat(filepath.Join(p.file, file.Name()))
		switch {
		case err != nil:
		case file.IsDir():
			err = p.descend(entry{Key: file.Name() + "/", LastModified: info.ModTime()}, scope, visit)
		case info.Mode().IsRegular():
			err = visit(entry{Key: file.Name(), Size: info.Size(), LastModified: info.ModTime()})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// walkPrefix passes keys without the part of the prefix up to its last slash.
func (p place) walkPrefix(prefix string, scope scope, visit func(entry) error) error {
	listing := s3client.Listing{Versions: scope == allVersions, Prefix: prefix}
	if scope == oneLevel {
		listing.Delimiter = "/"
	}
	for page, err := range listing.Pages(p.list) {
		if err != nil {
			return err
		}
		for _, folder := range page.Folders {
			page.Entries = append(page.Entries, s3client.Entry{Key: folder, LastModified: time.Now()})
		}
		for _, e := range page.Entries {
			if !strings.HasPrefix(e.Key, prefix) {
				return fmt.Errorf("the server lists the unexpected key %q", e.Key)
			}
			e.Key, e.ETag = e.Key[strings.LastIndex(prefix, "/")+1:], strings.Trim(e.ETag, `"`)
			if err := visit(entry(e)); err != nil {
				return err
			}
		}
	}
	return nil
}

// list is the s3client.Get for p's bucket, or for the server if p names none.
func (p place) list(query url.Values, doc any) error {
	return p.do(s3client.Call{Method: http.MethodGet, Bucket: p.bucket, Query: query}, doc)
}

// collect lists a folder entirely, for a command that changes it.
func (p place) collect(scope scope) (all []entry, err error) {
	err = p.walk(scope, func(e entry) error {
		all = append(all, e)
		return nil
	})
	return all, err
}

// ageFilter returns the test of --older-than and --newer-than.
func (s *session) ageFilter() (func(entry) bool, error) {
	limits := map[string]time.Time{}
	for _, option := range []string{"older-than", "newer-than"} {
		if s.Has(option) {
			age, err := ui.ParseDuration(s.Value(option))
			if err != nil {
				return nil, fmt.Errorf("--%s: %w", option, err)
			}
			limits[option] = time.Now().Add(-age)
		}
	}
	return func(e entry) bool {
		return (!s.Has("older-than") || e.LastModified.Before(limits["older-than"])) && !e.LastModified.Before(limits["newer-than"])
	}, nil
}
