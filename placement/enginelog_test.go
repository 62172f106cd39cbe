package placement

import (
	"strings"
	"syscall"
	"testing"

	"ashlar"
)

func TestAFaultyVolumeIsNoDamagedDirectory(t *testing.T) {
	end := &engineEnd{cfg: &Config{Name: "p1", Dir: t.TempDir()}}
	start := func(words string) (err error) {
		defer end.begun(&err)
		panic(errEngineEnd{words})
	}
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.EBADMSG, syscall.ENXIO, syscall.ENODEV, syscall.ENODATA} {
		err := start("failed to commit tx: " + errno.Error())
		if !ashlar.Is(err, ashlar.Unavailable) || !strings.Contains(err.Error(), "repair the file system") {
			t.Errorf("after %q: %v", errno, err)
		}
	}
	if err := start("failed to read WAL: walpb: crc mismatch"); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("after a wrong checksum: %v", err)
	}
}
