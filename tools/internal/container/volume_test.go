package container

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/tools/internal/setup"
)

func TestCodeOfTheEnvironmentDoesNotStopALaterStart(t *testing.T) {
	var out strings.Builder
	c := &container{env: environment{code: ashlar.Code{K: 4, M: 2}}, Installer: setup.Installer{
		Out: &out, Record: &setup.Record{Plan: setup.Plan{Large: ashlar.Code{K: 2, M: 2}}},
		Machine: &setup.Machine{Devices: func(context.Context, ashlar.ClusterID) ([]diskmgr.Found, error) { return nil, nil }},
	}}
	if err := c.checkStorage(t.Context()); err != nil || !strings.Contains(out.String(), "first start only") {
		t.Errorf("%q, %v", &out, err)
	}
}

func TestVolumeOfMinIO(t *testing.T) {
	for _, at := range []struct{ drive, path string }{{"", ""}, {"/disk1", ""}, {"/minio/data", ""}, {"", "/new/store"}} {
		var out strings.Builder
		volume := t.TempDir()
		c := &container{home: volume + at.path, Installer: setup.Installer{Out: &out}}
		if err := errors.Join(c.checkNotMinIO(c.home), os.MkdirAll(volume+at.drive+"/.minio.sys", 0o700)); err != nil {
			t.Fatal(err)
		}
		if err := c.checkNotMinIO(c.home); err == nil || !strings.Contains(err.Error(), "`ashlar import`") {
			t.Errorf("%v, a first start: %v", at, err)
		}
		err := errors.Join(os.MkdirAll(c.home+"/config", 0o700), os.WriteFile(c.home+"/config/"+setup.RecordFile, nil, 0o600), c.checkNotMinIO(c.home))
		if err != nil || !strings.Contains(out.String(), "`ashlar import`") {
			t.Errorf("%v, a store that exists: %q, %v", at, &out, err)
		}
		other := t.TempDir()
		if err := os.Mkdir(other+"/.minio.sys", 0o700); err != nil || c.checkNotMinIO(other) == nil {
			t.Errorf("%v: a store that exists accepts a further drive of MinIO: %v", at, err)
		}
	}
}

func TestAFaultyVolumeGetsARemedy(t *testing.T) {
	failedSync := func(errno syscall.Errno) error { return &fs.PathError{Op: "sync", Path: volumeDir, Err: errno} }
	for _, cause := range []error{failedSync(syscall.EROFS), failedSync(syscall.EIO)} {
		err := explainFault(cause)
		if !errors.Is(err, cause) || !ashlar.Is(err, ashlar.Unavailable) || !strings.Contains(err.Error(), "repair the file system or replace the drive") {
			t.Errorf("%v: %v", cause, err)
		}
	}
	for _, other := range []error{
		nil, failedSync(syscall.ENOSPC),
		invalid("%w. /data must be writable for links", syscall.EROFS),
		denied("its file system cannot map files into memory (%w)", syscall.ENODEV),
	} {
		if err := explainFault(other); !errors.Is(other, err) {
			t.Errorf("%v became %v", other, err)
		}
	}
}

func TestUnknownContentStopsAFirstStart(t *testing.T) {
	path := t.TempDir() + "/device"
	if err := errors.Join(os.WriteFile(path, []byte("an archive"), 0o600), os.Truncate(path, diskBytesMin)); err != nil {
		t.Fatal(err)
	}
	c := &container{Installer: setup.Installer{Machine: &setup.Machine{Devices: func(ctx context.Context, id ashlar.ClusterID) ([]diskmgr.Found, error) {
		return diskmgr.Examine(ctx, []string{path}, id), nil
	}}}}
	c.env.code = ashlar.Code{K: 4, M: 2} // which ends the start after the devices are checked
	for accepted, want := range map[string]string{"": "ASHLAR_ACCEPT_ERASURE", "/dev/other": "ASHLAR_ACCEPT_ERASURE", path: "ASHLAR_CODE"} {
		c.env.acceptErasure = splitList(accepted)
		if err := c.chooseStorage(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("with consent for %q: %v", accepted, err)
		}
	}
}
