package placement

import (
	"runtime"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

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

func TestFatalGetsTheErrorOfARunningEngine(t *testing.T) {
	failed := make(chan error)
	end := &engineEnd{cfg: &Config{Name: "p1", Dir: t.TempDir(), Fatal: func(err error) {
		failed <- err
		runtime.Goexit()
	}}}
	entry := zapcore.Entry{Level: zapcore.PanicLevel, Message: "failed to commit tx"}
	go end.OnWrite(&zapcore.CheckedEntry{Entry: entry}, []zapcore.Field{zap.Error(syscall.EBADMSG)})
	if err := <-failed; !strings.Contains(err.Error(), "repair the file system") {
		t.Error(err)
	}
}
