package miniomc

// cp, mv and mirror.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"ashlar/tools/internal/cli/ui"
)

// checkPair also rejects a copy between local files. It mostly means that an alias was not set.
func (s *session) checkPair(source, target place) error {
	switch {
	case source.name == "" || target.name == "":
		return errors.New("an argument is empty")
	case s.verb == "mv" && source.needAllParts() != nil:
		return source.needAllParts()
	case s.Has("remove") && target.needAllParts() != nil:
		return target.needAllParts()
	case source.server == nil:
		return target.needServer()
	case s.verb == "mv" && s.mayBeAlias(target):
		return fmt.Errorf("%w; for a new local directory, begin the path with ./", target.needServer())
	}
	return nil
}

// mayBeAlias reports whether a local target begins with a directory that does not exist. Objects that are
// moved there by mistake are lost with the container.
func (s *session) mayBeAlias(target place) bool {
	first, _, nested := strings.Cut(target.name, "/")
	isDirectory := nested || s.Has("recursive")
	return target.server == nil && first != "" && isDirectory && !s.place(first).isFolder()
}

// mayOverlap reports whether one place may lie in the other. Two aliases can name the same server.
func mayOverlap(a, b place) bool {
	first, second := a.folder(), b.folder()
	return a.server != nil && b.server != nil && (strings.HasPrefix(first, second) || strings.HasPrefix(second, first))
}

func copyAll(s *session) error {
	last := len(s.Operands) - 1
	target := s.place(s.Operands[last])
	intoFolder := last > 1 || s.Has("recursive") || strings.HasSuffix(target.name, "/") || target.isFolder()
	var all []error
	for _, name := range s.Operands[:last] {
		source := s.place(name)
		all = append(all, source.explain(s.copyOperand(source, target, intoFolder)))
	}
	return errors.Join(all...)
}

func (s *session) copyOperand(source, target place, intoFolder bool) error {
	hasAge, err := s.ageFilter()
	if err := errors.Join(err, s.checkPair(source, target)); err != nil {
		return err
	}
	switch e, _, err := source.head(); {
	case err == nil && !hasAge(e):
		return nil
	case err == nil && intoFolder:
		return s.copyOne(source, target.below(e.Key), e)
	case err == nil:
		return s.copyOne(source, target, e)
	case !source.isFolder():
		return err
	case !s.Has("recursive"):
		return errors.New("it is a folder: add --recursive")
	}
	if !strings.HasSuffix(source.name, "/") && source.file != "/" {
		target = target.below(path.Base(cmp.Or(source.file, source.name)))
	}
	if s.verb == "mv" && mayOverlap(source, target) {
		return errMoveOntoItself
	}
	entries, err := source.collect(allLevels)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if hasAge(e) {
			if err := s.copyBelow(source, target, e); err != nil {
				return err
			}
		}
	}
	return nil
}

var errMoveOntoItself = errors.New("the source and the target may be the same objects: use `mc cp`, and then `mc rm`")

func (s *session) copyBelow(source, target place, e entry) error {
	switch {
	case e.isFolder() && e.Size == 0:
		return nil
	case target.server == nil && (!filepath.IsLocal(e.Key) || path.Clean(e.Key) != e.Key):
		return fmt.Errorf("the key %q cannot be a file's name: read it with `mc cat`", e.Key)
	}
	return s.copyOne(source.below(e.Key), target.below(e.Key), e)
}

func (s *session) copyOne(source, target place, e entry) error {
	if s.verb == "mv" && mayOverlap(source, target) {
		return errMoveOntoItself
	}
	in, header, err := s.openContent(source)
	if err != nil {
		return err
	}
	defer in.Close()
	written, err := s.write(target, in, e.Size, header)
	if err != nil {
		return target.explain(err)
	}
	if s.verb == "mv" {
		if err := source.delete(""); err != nil {
			return err
		}
	}
	return s.report(fields{"source": source.name, "target": target.name, "size": written}, "`%s` -> `%s`", source.name, target.name)
}

// mirrored lists one side of a mirror, without folders and without what --exclude matches.
func (s *session) mirrored(p place) (map[string]entry, error) {
	var patterns []string
	for _, pattern := range s.Values("exclude") {
		patterns = append(patterns, strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(pattern)))
	}
	excluded, err := regexp.Compile("(?s)^(" + strings.Join(patterns, "|") + ")$")
	if err != nil {
		return nil, err
	}
	all := map[string]entry{}
	return all, p.explain(p.walk(allLevels, func(e entry) error {
		if !e.isFolder() && !excluded.MatchString(e.Key) {
			all[e.Key] = e
		}
		return nil
	}))
}

func mirror(s *session) error {
	source, target := s.place(s.Operands[0]), s.place(s.Operands[1])
	switch err := s.checkPair(source, target); {
	case err != nil:
		return err
	case target.server != nil && target.bucket == "":
		return errors.New("this image's mc mirrors into one bucket: name it, or use `ashlar import`")
	case !source.isFolder():
		return source.explain(errors.New("there is no such folder"))
	case s.Has("remove") && mayOverlap(source, target) && source.folder() != target.folder():
		return errors.New("--remove could delete the source, because one folder may lie in the other")
	}
	wanted, err := s.mirrored(source)
	if err != nil {
		return err
	}
	present, err := s.mirrored(target)
	if err != nil && (target.server != nil || target.isFolder()) {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		e := wanted[key]
		switch old, exists := present[key]; {
		case exists && old.Size == e.Size && !e.LastModified.After(old.LastModified):
		case exists && !s.Has("overwrite"):
			fmt.Fprintf(s.Err, "mc: `%s` is kept, although its source is newer or has another size: add --overwrite\n", ui.Escape(target.below(key).name))
		default:
			if err := s.copyBelow(source, target, e); err != nil {
				return err
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(present)) {
		if _, keep := wanted[key]; !keep && s.Has("remove") {
			if err := s.removeOne(target.below(key), ""); err != nil {
				return err
			}
		}
	}
	return nil
}
