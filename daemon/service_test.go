package daemon

import (
	"log/slog"
	"testing"
	"time"

	"ashlar/diskmgr/blockdev"
)

func TestAFailedStartReleasesItsDisksWhileOneHangs(t *testing.T) {
	d := testDisks(t, 2)
	if err := openDisks(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	h := &Host{cfg: *d.cfg, log: slog.New(slog.DiscardHandler), disks: d, startEnded: make(chan struct{})}
	h.cfg.TLSDir = t.TempDir() // without a certificate, the start fails
	h.wg.Add(1)                // the watcher of a disk that hangs
	failed, ended := make(chan error, 1), make(chan error, 1)
	go func() { ended <- h.serve(t.Context(), Options{}, nil, func(err error) { failed <- err }) }()
	cause := <-failed
	abandoned := make(chan error, 1)
	go func() { abandoned <- h.abandon(t.Context(), ended, cause) }()
	for _, path := range d.cfg.Disks {
		dev, err := blockdev.OpenWith(path, blockdev.Options{})
		for end := time.Now().Add(closeWait); err != nil && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			dev, err = blockdev.OpenWith(path, blockdev.Options{})
		}
		if err != nil {
			t.Errorf("another daemon cannot open the disk: %v", err)
			continue
		}
		dev.Close()
	}
	h.wg.Done()
	if err := <-abandoned; err == nil {
		t.Error("the failure of the start is lost")
	}
}
