package drives

import (
	"bytes"
	"errors"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/smart"
	"ashlar/segment/simdev"
)

const (
	smallDriveBytes = chunkBytes + 3*4096
	faultAt         = 2 * ashlar.MiB
)

func TestTestingAndErasingNoticeEveryFault(t *testing.T) {
	for name, rule := range map[string]simdev.Rule{
		"none":        {},
		"unwritable":  {Ops: simdev.Write, Fault: simdev.EIO, From: faultAt, To: faultAt + 4096},
		"unreadable":  {Ops: simdev.Read, Fault: simdev.EIO, From: smallDriveBytes - 4096},
		"lost":        {Ops: simdev.Write, Fault: simdev.Lost, From: chunkBytes},
		"misdirected": {Ops: simdev.Write, Fault: simdev.Misdirected, From: chunkBytes, Count: 1, Shift: -chunkBytes},
		"flush":       {Ops: simdev.Flush, Fault: simdev.EIO, Count: 1},
	} {
		h := newTestHost(t, smallDriveBytes)
		h.drive.Inject(rule)
		if err := h.BurnIn(t.Context(), h.path); (err == nil) != (name == "none") {
			t.Errorf("testing with the fault %s: %v\n%s", name, err, &h.said)
		}
		h.drive = simdev.FromMedium(bytes.Repeat([]byte{1}, smallDriveBytes), 4096, 1)
		h.drive.Inject(rule)
		if err := h.Release(t.Context(), h.path, AnySerial); (err == nil) != (name == "none") {
			t.Errorf("erasing with the fault %s: %v\n%s", name, err, &h.said)
		}
		left := bytes.Count(h.drive.Reboot(0).Medium(), []byte{1})
		if name == "none" && left > 0 || name == "unwritable" && left > 4096 {
			t.Errorf("erasing with the fault %s leaves %d bytes after a power cut", name, left)
		}
	}
}

func TestNothingIsOverwrittenWithoutConsent(t *testing.T) {
	h := newTestHost(t, smallDriveBytes)
	errs := []error{h.Release(t.Context(), h.path, "another serial")}
	h.Confirm = func(string) error { return errors.New("no") }
	errs = append(errs, h.Release(t.Context(), h.path, AnySerial), h.BurnIn(t.Context(), h.path))

	h.Confirm = func(string) error { return nil }
	disk, err := diskmgr.Claim(t.Context(), h.path, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: ashlar.ClusterID{1}, Engine: blockdev.EnginePread}})
	must(t, err)
	must(t, disk.Close())
	errs = append(errs, h.Release(t.Context(), h.path, AnySerial), h.BurnIn(t.Context(), h.path))
	for i, err := range errs {
		if writes := h.drive.Counts().Writes; err == nil || writes > 0 {
			t.Errorf("command %d: %v after %d writes", i, err, writes)
		}
	}
}

func TestOnlyNewSMARTErrorsFailATest(t *testing.T) {
	before := smart.Facts{Reallocated: 200, Uncorrectable: 1, Pending: 3}
	for after, fails := range map[smart.Facts]bool{
		{Reallocated: 200, Uncorrectable: 1}: false,
		{Reallocated: 201}:                   true, {Uncorrectable: 2}: true, {LinkCRC: 1}: true, {Pending: 1}: true, {Failing: true}: true,
	} {
		if problems := smartProblems(&before, &after); (len(problems) > 0) != fails {
			t.Errorf("%+v: %q", after, problems)
		}
	}
}
