package smart

import (
	"os"
	"strings"
	"testing"
	"time"

	"ashlar"
)

func TestADiskWithoutSMARTIsUnknown(t *testing.T) {
	for _, output := range []string{
		`{"smart_support":{"available":false},"temperature":{"current":0,"drive_trip":0}}`,
		`{"smart_support":{"available":false},"smart_status":{"passed":true}}`,
		`{"temperature":{"current":30}}`,
	} {
		if f, err := Parse([]byte(output)); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("%s: %+v, %v", output, f, err)
		}
	}
	if f, err := Parse([]byte(`{"smart_status":{"passed":true},"temperature":{"current":0}}`)); err != nil || f.Temperature != Unknown {
		t.Errorf("without a sensor: %+v, %v", f, err)
	}
}

func TestAWarningOutlastsAWorseReading(t *testing.T) {
	const failing, counts = `"smart_status":{"passed":false}`, `"scsi_grown_defect_list":0`
	for name, test := range map[string]struct {
		before, after string
		warns         bool
	}{
		"the indicator wraps around":   {indicator(254), indicator(0), true},
		"the indicator is saturated":   {indicator(254), indicator(255), true},
		"the wear cannot be read":      {indicator(95), counts, true},
		"the assessment is missing":    {failing, `"smart_status":null,` + counts, true},
		"the assessment passes":        {failing, counts, false},
		"the disk has been cloned":     {`"serial_number":"A",` + indicator(99), `"serial_number":"B",` + indicator(0), false},
		"the sectors were overwritten": {`"scsi_pending_defects":{"count":3}`, `"scsi_pending_defects":{"count":0}`, false},
	} {
		dir := t.TempDir()
		for i, fields := range []string{test.before, test.after, test.after} {
			f := parsed(t, 0, fields)
			if err := f.Track(dir, "D"); err != nil || (len(f.Concerns()) > 0) != (i == 0 || test.warns) {
				t.Errorf("%s, reading %d: %q, %v", name, i, f.Concerns(), err)
			}
		}
	}
}

func TestOnlyWarningsAreRepeated(t *testing.T) {
	stateDir, dir, taken := t.TempDir(), t.TempDir(), time.Date(2026, 11, 28, 12, 0, 0, 0, time.UTC)
	for disk, wear := range map[string]int{"worn": 99, "new": 1} {
		f := parsed(t, 0, indicator(wear))
		f.Taken = taken
		if err := f.Track(stateDir, disk); err != nil {
			t.Fatal(err)
		}
	}
	const worn = "99 % of its life for writes is used up"
	for after, want := range map[time.Duration]string{time.Hour: worn, 900 * time.Hour: worn + ", it was last read on 2026-11-28"} {
		now := taken.Add(after)
		if err := RepeatWarnings(stateDir, dir, now); err != nil {
			t.Fatal(err)
		}
		if f, known := Read(dir, "worn", now); !known || strings.Join(f.Concerns(), ", ") != want {
			t.Errorf("after %v: known %v, %q", after, known, f.Concerns())
		}
		if f, known := Read(dir, "new", now); known {
			t.Errorf("after %v: %+v", after, f)
		}
	}
}

func TestAStableCountOfVersion6StaysStable(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(historyDir(dir), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path(historyDir(dir), "SERIAL"), []byte(`{"pending":{"count":3,"quiet_ns":1209600000000000}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for i, disk := range []string{"first", "first", "another with that serial"} {
		RenameHistory(dir, "SERIAL", disk)
		f := parsed(t, 0, `"scsi_pending_defects":{"count":3}`)
		if err := f.Track(dir, disk); err != nil || f.Stable.Pending != (i < 2) {
			t.Errorf("%s: %+v, %v", disk, f.Stable, err)
		}
	}
}
