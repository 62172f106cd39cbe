package minioiam

import (
	"archive/zip"
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestLargeExportNeedsLittleMemory(t *testing.T) {
	for size, want := range map[int]string{16 << 20: "an entry is longer than", fileBytesMax: "it unpacks to"} {
		var archive bytes.Buffer
		w := zip.NewWriter(&archive)
		f, _ := w.CreateHeader(&zip.FileHeader{Name: "iam-assets/policies.json"})
		f.Write([]byte(`{"p":"`))
		f.Write(bytes.Repeat([]byte("x"), size))
		path := filepath.Join(t.TempDir(), "iam.zip")
		if w.Close() != nil || os.WriteFile(path, archive.Bytes(), 0o600) != nil {
			t.Fatal("cannot write the archive")
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Read(path)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; err == nil || !strings.Contains(err.Error(), want) || used > 8<<20 {
			t.Errorf("%d bytes took %d: %v", size, used, err)
		}
	}
}
