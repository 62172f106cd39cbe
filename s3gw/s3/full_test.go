package s3

import (
	"errors"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
)

func TestFullNamesItsCause(t *testing.T) {
	for want, cause := range map[string]error{
		"state volume": meta.VolumeFull("/var/lib/ashlar", errors.New("1 MiB free")),
		"its disks, or the volumes that hold them, have no free space": ashlar.E("stripe: write", "", ashlar.Full, nil),
	} {
		e := Classify(ashlar.E("store: put", "", ashlar.Full, cause))
		if e.Code != SlowDown || !strings.Contains(e.Message, want) || strings.Contains(e.Message, "/var") {
			t.Errorf("%v: %v, %q", cause, e.Code, e.Message)
		}
	}
}

func TestAnUnsavedChangeSaysThatItIsInEffect(t *testing.T) {
	e := Classify(ashlar.E("store: put setting", "", ashlar.Full, meta.Unsaved("shard=0")))
	if e.Code.Status() != 507 || !strings.Contains(e.Text(), "is in effect") || !strings.Contains(e.Text(), "add disks") {
		t.Errorf("%v, %q", e.Code, e.Text())
	}
}
