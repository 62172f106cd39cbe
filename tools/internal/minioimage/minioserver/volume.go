package minioserver

import (
	"cmp"
	"os"
	"path/filepath"

	"ashlar"
	"ashlar/internal/timedpath"
)

// IsDrive reports whether a directory holds MinIO's data. All its layouts have this folder.
func IsDrive(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, ".minio.sys"))
	return err == nil
}

// DriveAround returns the drive of MinIO that a path is or lies in, or "". The path need not exist.
func DriveAround(path string) string {
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if IsDrive(path) {
			return path
		}
	}
	return ""
}

// DriveNear is DriveAround that also looks two levels below the path, where a volume with
// several drives has them. It leaves out what is known to hang.
func DriveNear(path string) string {
	if timedpath.Hangs(path) {
		return ""
	}
	if drive := DriveAround(path); drive != "" {
		return drive
	}
	return driveBelow(path, 2)
}

func driveBelow(dir string, levels int) string {
	entries, _ := os.ReadDir(dir) // a directory that cannot be read is rejected later
	for _, e := range entries {
		below := filepath.Join(dir, e.Name())
		if timedpath.Hangs(below) {
			continue
		}
		if IsDrive(below) {
			return below
		}
		if e.IsDir() && levels > 1 {
			if drive := driveBelow(below, levels-1); drive != "" {
				return drive
			}
		}
	}
	return ""
}

// storeNote is the file in which NoteStore writes the store's directory.
const storeNote = ".ashlar-store"

// NoteStore records in a path of MinIO's command that its objects are in another directory.
func NoteStore(path, store string) error {
	if err := ashlar.MakeDir(path, 0o755); err != nil {
		return err
	}
	return ashlar.WriteFile(filepath.Join(path, storeNote), []byte(store), 0o644)
}

// StoreOf returns the directory that NoteStore has recorded for a path, or else the path.
func StoreOf(path string) string {
	store, _ := os.ReadFile(filepath.Join(path, storeNote)) // mostly there is none
	return cmp.Or(string(store), path)
}

// CopyAdvice says what to do with a drive of MinIO.
const CopyAdvice = "run MinIO on that volume beside Ashlar, and copy the objects with `ashlar import`: " +
	`see "Copy an existing volume" in ` + Page
