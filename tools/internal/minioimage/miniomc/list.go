package miniomc

// The commands that show objects.

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"net/http"
	"path"
	"slices"
	"strings"

	"ashlar/tools/internal/cli/ui"
)

const timeLayout = "2006-01-02 15:04:05 MST"

// size rounds as mc does, unlike ashlar.FormatSize and go-humanize: first to a tenth, and from 10 on
// again to a whole number, with ties going to the even one.
func size(bytes int64) string {
	if bytes < 10 {
		return fmt.Sprintf("%d B", bytes)
	}
	value, units := float64(bytes), []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for value >= 1024 {
		value, units = value/1024, units[1:]
	}
	value = math.Round(value*10) / 10
	if value < 10 {
		return fmt.Sprintf("%.1f %s", value, units[0])
	}
	return fmt.Sprintf("%.0f %s", value, units[0])
}

// sizeColumn is one word.
func sizeColumn(bytes int64) string { return strings.ReplaceAll(size(bytes), " ", "") }

func (e entry) kind() string {
	if e.isFolder() {
		return "folder"
	}
	return "file"
}

// walkOrHead passes the content of a folder, or else the object or file itself.
func (p place) walkOrHead(scope scope, visit func(place, entry) error) error {
	e, _, err := p.head()
	if err == nil {
		return visit(p, e)
	}
	return p.walk(scope, func(e entry) error { return visit(p.below(e.Key), e) })
}

func list(s *session, p place) (err error) {
	// A health check without a shell may have a pipeline as its arguments, and MinIO's mc passes it.
	if at := slices.Index(s.Operands, "|"); at >= 0 && !slices.Contains(s.Operands[:at], p.name) {
		return nil
	}
	scope := oneLevel
	if s.Has("recursive") {
		scope = allLevels
	}
	var count, total int64
	show := func(e entry) error {
		count++
		total += e.Size
		if e.Key == "" {
			e.Key = "/"
		}
		result := fields{"type": e.kind(), "lastModified": e.LastModified, "size": e.Size, "key": e.Key, "etag": e.ETag}
		if e.StorageClass != "" {
			result["storageClass"] = e.StorageClass
			e.StorageClass += " "
		}
		return s.report(result, "[%s] %6s %s%s", e.LastModified.Local().Format(timeLayout), sizeColumn(e.Size), e.StorageClass, e.Key)
	}
	if p.server != nil && p.bucket != "" && !p.isFolder() {
		err = p.walkPrefix(p.key, scope, show)
	} else {
		err = p.walkOrHead(scope, func(_ place, e entry) error { return show(e) })
	}
	// Scripts repeat `mc ls NAME` before they set that alias. MinIO's mc ends the loop with an empty listing.
	if errors.Is(err, fs.ErrNotExist) && aliasName.MatchString(p.name) && !p.isFolder() {
		_, err = fmt.Fprintln(s.Err, "mc: nothing is listed, because", errNoAlias(p.name))
	}
	if err != nil || !s.Has("summarize") {
		return err
	}
	return s.report(fields{"totalObjects": count, "totalSize": total}, "\nTotal Size: %s\nTotal Objects: %d", size(total), count)
}

func find(s *session, p place) error {
	hasAge, err := s.ageFilter()
	if err != nil {
		return err
	}
	if _, _, err := p.head(); err != nil && !p.isFolder() {
		return err
	}
	return p.walkOrHead(allLevels, func(found place, e entry) error {
		matches, err := path.Match(s.Value("name"), path.Base(e.Key))
		if err != nil || s.Has("name") && !matches || !hasAge(e) {
			return err
		}
		return s.report(fields{"key": found.name, "size": e.Size, "lastModified": e.LastModified}, "%s", found.name)
	})
}

func diskUsage(s *session, p place) error {
	var count, total int64
	err := p.walkOrHead(allLevels, func(_ place, e entry) error {
		if !e.isFolder() {
			count++
			total += e.Size
		}
		return nil
	})
	if err != nil {
		return err
	}
	prefix := path.Join(p.file, p.bucket, p.key)
	return s.report(fields{"prefix": prefix, "size": total, "objects": count}, "%s\t%s\t%s", sizeColumn(total), ui.Count(int(count), "object"), prefix)
}

func stat(s *session, p place) error {
	e, header, err := p.head()
	if err == errNotFound && p.isFolder() {
		if p.server != nil && p.key == "" {
			if err := p.do(p.bucketCall(http.MethodGet, "max-keys", "1"), nil); err != nil {
				return err
			}
		}
		return s.report(fields{"name": e.Key + "/", "type": "folder"}, "Name      : %s\nType      : folder", e.Key)
	}
	if err != nil {
		return err
	}
	text := s.sprintf("Name      : %s\nDate      : %s\nSize      : %s\nETag      : %s\nType      : file\nMetadata  :",
		e.Key, e.LastModified.Local().Format(timeLayout), size(e.Size), e.ETag)
	metadata := fields{}
	for _, name := range slices.Sorted(maps.Keys(metadataOf(header))) {
		metadata[name] = header.Get(name)
		text += s.sprintf("\n  %s: %s", name, header.Get(name))
	}
	return s.reportText(fields{"name": e.Key, "lastModified": e.LastModified, "size": e.Size, "etag": e.ETag, "type": "file", "metadata": metadata}, text)
}
