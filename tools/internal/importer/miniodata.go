package importer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// A drive of MinIO holds an object as a folder of metadata and erasure-coded parts, and its users'
// secrets in .minio.sys. Imported as files, the first is useless and the second dangerous.

const (
	minioSystem = ".minio.sys"
	// The search for an ordinary file ends after minioFoldersEnough of MinIO's folders.
	minioFoldersEnough = 100
)

// minioNames are the entries that can mark a folder as MinIO's.
var minioNames = []string{minioSystem, "xl.meta", "xl.json"}

var errMinIOData = errors.New("it holds MinIO's internal files, which are not the objects: run MinIO on its drives, and import its URL. " +
	"Only a bucket's folder of MinIO's old file system mode has plain files, and can be imported by itself")

// marksMinIO reports whether an entry of a folder shows that the folder is MinIO's.
func (im *Import) marksMinIO(prefix, name string) bool {
	if !slices.Contains(minioNames, name) {
		return false
	}
	info, err := im.root.Lstat(prefix + name)
	switch {
	case err != nil:
		return false
	case name == minioSystem:
		return info.IsDir()
	case !info.Mode().IsRegular():
		return false
	}
	f, err := im.root.OpenFile(prefix+name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a pipe by now
	if err != nil {
		return errors.Is(err, fs.ErrPermission)
	}
	defer f.Close()
	start, _ := io.ReadAll(io.LimitReader(f, 64)) // the copy reports a file that cannot be read
	return bytes.HasPrefix(start, []byte("XL2 ")) || bytes.Contains(start, []byte(`"format":"xl"`))
}

func (im *Import) isMinIOFolder(prefix string) bool {
	return slices.ContainsFunc(minioNames, func(name string) bool { return im.marksMinIO(prefix, name) })
}

// rejectMinIOData fails for a drive, a folder of drives, or a part of a drive. Where MinIO's
// folders lie among ordinary files, the listing fails each of them instead.
func (im *Import) rejectMinIOData(path string) error {
	found := 0
	inSystem := slices.Contains(strings.Split(path, string(filepath.Separator)), minioSystem)
	if ordinary := im.findOrdinaryFile("", &found); inSystem || !ordinary && found > 0 {
		return fmt.Errorf("%s was not imported, because %w", path, errMinIOData)
	}
	return nil
}

// findOrdinaryFile searches a folder for a file that is not MinIO's, and counts the folders that are.
func (im *Import) findOrdinaryFile(prefix string, minioFolders *int) bool {
	if im.isMinIOFolder(prefix) {
		*minioFolders++
		return false
	}
	dir, err := im.openFolder(prefix)
	if err != nil {
		return false // the listing reports it
	}
	defer dir.Close()
	for err == nil && *minioFolders < minioFoldersEnough {
		var entries []fs.DirEntry
		entries, err = dir.ReadDir(minioFoldersEnough)
		for _, e := range entries {
			if e.Type().IsRegular() || e.IsDir() && *minioFolders < minioFoldersEnough && im.findOrdinaryFile(prefix+e.Name()+"/", minioFolders) {
				return true
			}
		}
	}
	return false
}
