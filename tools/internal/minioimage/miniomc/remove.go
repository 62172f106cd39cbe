package miniomc

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"

	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/ui"
)

// delete removes a file, an object, or a version unless that is "".
func (p place) delete(version string) error {
	if p.server == nil {
		return os.Remove(p.file)
	}
	call := p.objectCall(http.MethodDelete)
	if version != "" {
		call.Query.Set("versionId", version)
	}
	return p.do(call, nil)
}

func (s *session) removeOne(p place, version string) error {
	if err := p.delete(version); err != nil {
		return err
	}
	return s.report(fields{"key": p.name, "versionID": version}, "Removed `%s`.", p.name)
}

func remove(s *session, p place) error {
	hasAge, err := s.ageFilter()
	switch err := cmp.Or(err, p.needServer(), p.needAllParts()); {
	case err != nil:
		return err
	case (s.Has("recursive") || s.Has("versions")) && !s.Has("force"):
		return errors.New("this cannot be undone: add --force")
	case p.bucket == "" && !s.Has("dangerous"):
		return errors.New("this would remove the objects of all buckets: name one, or add --dangerous")
	}
	if !s.Has("recursive") && !s.Has("versions") {
		return s.removeSingle(p, hasAge)
	}
	scope := allLevels
	if s.Has("versions") {
		scope = allVersions
	}
	return p.forPrefix(scope, func(object place, e entry) error {
		if !hasAge(e) || !s.Has("recursive") && object.key != p.key {
			return nil
		}
		return s.removeOne(object, e.Version)
	})
}

func (s *session) removeSingle(p place, hasAge func(entry) bool) error {
	e, _, err := p.head()
	if err == errNotFound && p.key != "" && p.isFolder() { // MinIO's succeeds too, and keeps the objects
		_, err := fmt.Fprintf(s.Err, "mc: `%s` is a folder, and is kept: add --recursive --force\n", ui.Escape(p.name))
		return err
	}
	if err != nil || !hasAge(e) {
		return err
	}
	return s.removeOne(p, "")
}

// forPrefix passes each object whose key begins with that of p. It lists them all first, because a
// listing may not continue after a version that was deleted.
func (p place) forPrefix(scope scope, act func(place, entry) error) (err error) {
	var entries []entry
	if p.bucket == "" {
		entries, err = p.collect(scope)
	} else {
		err = p.walkPrefix(p.key, scope, func(e entry) error {
			entries = append(entries, e)
			return nil
		})
	}
	if err != nil {
		return err
	}
	folder, rest := path.Split(p.key)
	p.name, p.key = strings.TrimSuffix(p.name, rest), folder
	// Current versions come last, so that an interruption never makes an older one current.
	older := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.IsLatest })
	current := slices.DeleteFunc(entries, func(e entry) bool { return !e.IsLatest })
	for _, e := range append(older, current...) {
		if err := act(p.below(e.Key), e); err != nil {
			return err
		}
	}
	return nil
}

func removeBucket(s *session, p place) error {
	if err := cmp.Or(p.needBucket(), p.needAllParts()); err != nil {
		return err
	}
	if p.key != "" {
		return errors.New("it is not a bucket: use `mc rm --recursive --force`")
	}
	if s.Has("force") {
		err := p.forPrefix(allVersions, func(object place, e entry) error { return object.delete(e.Version) })
		if s3client.CodeOf(err) == "NoSuchBucket" {
			return nil
		} else if err != nil {
			return err
		}
	}
	if err := p.do(p.bucketCall(http.MethodDelete), nil); err != nil {
		return err
	}
	return s.report(fields{"bucket": p.name}, "Removed `%s` successfully.", p.name)
}
