package wire

import (
	"io/fs"

	"ashlar"
)

// WriteFile is [ashlar.WriteFile].
func WriteFile(path string, text []byte, mode fs.FileMode) error {
	return ashlar.WriteFile(path, text, mode)
}

// RemoveFile is [ashlar.RemoveFile].
func RemoveFile(path string) error { return ashlar.RemoveFile(path) }
