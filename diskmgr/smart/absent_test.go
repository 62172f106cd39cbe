package smart

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// drive is read once a day.
type drive struct {
	t *testing.T
	history
}

func newDrive(t *testing.T) *drive { return &drive{t, newHistory(time.Unix(1_700_000_000, 0))} }

func (d *drive) read(exitStatus int, fields ...string) Facts {
	d.t.Helper()
	f := parsed(d.t, exitStatus, fields...)
	f.Taken = d.Taken.Add(24 * time.Hour)
	d.observe(&f)
	return f
}

func (d *drive) expect(warns bool, fields ...string) {
	d.t.Helper()
	if f := d.read(0, fields...); (len(f.Concerns()) > 0) != warns {
		d.t.Fatalf("%s: %q", fields, f.Concerns())
	}
}

const hardDisk = `"rotation_rate":7200`

func countAttribute(id, count int) string {
	return attributes(fmt.Sprintf(`{"id":%d,"raw":{"value":%d}}`, id, count))
}

func scsiErrors(logs string) string {
	return `"scsi_error_counter_log":{` + strings.NewReplacer("=", `:{"total_uncorrected_errors":`, ";", "}").Replace(logs) + `}`
}

func TestAFindingEndsOnlyByItsOwnLog(t *testing.T) {
	threshold := func(when string, prefailure bool) string {
		return attributes(fmt.Sprintf(`{"id":1,"name":"A","when_failed":%q,"flags":{"prefailure":%v}}`, when, prefailure))
	}
	ataTest := func(kind, status int) string {
		return fmt.Sprintf(`"ata_smart_self_test_log":{"standard":{"table":[{"type":{"value":%d},"status":{"value":%d}}]}}`, kind, status)
	}
	scsiTest := func(kind, result int) string {
		return fmt.Sprintf(`"scsi_self_test_0":{"code":{"value":%d},"result":{"value":%d}}`, kind, result)
	}
	nvmeTest := func(kind, result int) string {
		return fmt.Sprintf(`"nvme_self_test_log":{"table":[{"self_test_code":{"value":%d},"self_test_result":{"value":%d}}]}`, kind, result)
	}
	const passes, unassessed = `"smart_status":{"passed":true}`, `"smart_status":null,"scsi_grown_defect_list":0`
	for name, test := range map[string]struct {
		exitStatus        int
		bad, silent, good string
	}{
		"ATA self-test":            {128, ataTest(2, 0x70), passes, ataTest(2, 0)},
		"ATA self-test, displaced": {128, ataTest(2, 0x70), ataTest(1, 0), ataTest(0x82, 0)},
		"ATA self-test, aborted":   {128, ataTest(2, 0x70), ataTest(2, 0x10), ataTest(2, 0)},
		"SCSI self-test":           {128, scsiTest(2, 7), passes, scsiTest(2, 0)},
		"NVMe self-test":           {0, nvmeTest(2, 7), nvmeHealth(""), nvmeTest(2, 0)},
		"pre-fail attribute":       {0, threshold("now", true), passes, threshold("past", true)},
		"usage attribute":          {0, threshold("now", false), indicator(1), threshold("past", false)},
		"SCSI warning":             {0, `"smart_status":{"passed":false,"scsi":{"asc":11,"ie_string":"HOT"}}`, unassessed, passes},
		"NVMe warning":             {0, nvmeHealth(`"critical_warning":2`), unassessed, nvmeHealth("")},
	} {
		dir := t.TempDir()
		var first []string
		for i, fields := range []string{test.bad, test.silent, test.silent, test.good, test.silent} {
			exitStatus := 4 // a command has failed
			if i == 0 {
				exitStatus = test.exitStatus
			}
			f := parsed(t, exitStatus, fields)
			if err := f.Track(dir, "D"); err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				first = f.Concerns()
			}
			if got := f.Concerns(); (len(got) > 0) != (i < 3) || i < 3 && !slices.Equal(got, first) {
				t.Errorf("%s, reading %d: %q", name, i, got)
			}
		}
	}
}

func TestHeatOutlastsItsSensor(t *testing.T) {
	d := newDrive(t)
	for i, degrees := range []int{75, 0, 0, 40, 0} {
		f, err := Parse(fmt.Appendf(nil, `{"smart_status":{"passed":true},"temperature":{"current":%d}}`, degrees))
		if err != nil {
			t.Fatal(err)
		}
		d.observe(&f)
		if (len(f.Concerns()) > 0) != (i < 3) {
			t.Errorf("reading %d: %q", i, f.Concerns())
		}
	}
}

func TestEachSourceOfACountHasItsTrend(t *testing.T) {
	type sources struct {
		both  func(first, second int) string
		other string // the second alone, at 0
	}
	all := map[string]sources{"SCSI logs": {
		func(first, second int) string {
			return scsiErrors(fmt.Sprintf(`"read"=%d;,"write"=%d;`, first, second))
		},
		scsiErrors(`"write"=0;`),
	}}
	for id, s := range map[int]statistic{5: reallocatedSectors, 197: pendingSectors, 187: reportedUncorrectable, 198: reportedUncorrectable} {
		standard := func(count int) string { return deviceStatistic(s.page, s.offset, fmt.Sprint(count)) }
		all[fmt.Sprint("statistic, then ", id)] = sources{
			func(first, second int) string { return standard(first) + "," + countAttribute(id, second) }, countAttribute(id, 0)}
		all[fmt.Sprint(id, ", then statistic")] = sources{
			func(first, second int) string { return countAttribute(id, first) + "," + standard(second) }, standard(0)}
	}
	for name, s := range all {
		t.Run(name, func(t *testing.T) {
			d := newDrive(t)
			for range 14 {
				d.expect(true, hardDisk, s.both(200, 0))
				d.expect(true, hardDisk, s.other)
			}
			for range 2 {
				d.expect(false, hardDisk, s.both(200, 0))
				d.expect(false, hardDisk, s.other)
			}
			d.expect(true, hardDisk, s.both(200, 1))
		})
	}
}

func TestAnIgnoredStatisticStaysIgnored(t *testing.T) {
	d, thousands := newDrive(t), deviceStatistic(4, 8, "4000")
	d.expect(false, thousands, countAttribute(187, 0))
	d.expect(false, thousands)
}

func TestWearWithAMissingSource(t *testing.T) {
	upward := func(used int) string { return attributes(wearAttribute(231, "SSD_Life_Left", used, 100-used)) }
	downward := func(left int) string { return attributes(wearAttribute(233, "Media_Wearout_Indicator", left, 0)) }
	type step struct {
		fields string
		want   int64
	}
	for name, steps := range map[string][]step{
		"no indicator, counting upward": {{indicator(0) + "," + upward(1), 0}, {upward(1), 0}, {upward(4), 0}, {indicator(4) + "," + upward(4), 4}},
		"no attribute, counting upward": {{indicator(0) + "," + upward(1), 0}, {indicator(4), 4}},
		"the first reading has none":    {{upward(1), 99}, {indicator(0), 99}, {indicator(0) + "," + upward(1), 0}, {upward(1), 0}},
		"no indicator, wearing out":     {{indicator(50) + "," + downward(70), 50}, {downward(60), 50}, {downward(5), 95}},
		"no attribute, spent":           {{indicator(0) + "," + downward(1), 99}, {indicator(0), 99}},
		"spent before the indicator":    {{downward(1), 99}, {indicator(0) + "," + downward(1), 99}},
		"wrapped into step":             {{indicator(250) + "," + upward(1), 250}, {indicator(0) + "," + upward(1), 250}},
		"no use for the indicator":      {{indicator(255) + "," + upward(90), 10}, {upward(80), 20}},
	} {
		dir := t.TempDir()
		for i, s := range steps {
			f := parsed(t, 0, s.fields)
			if err := f.Track(dir, "D"); err != nil || f.Wear != s.want {
				t.Errorf("%s, reading %d: %d, want %d; %v", name, i, f.Wear, s.want, err)
			}
		}
	}
}

func TestTheSourcesInheritFromVersion6(t *testing.T) {
	const old = `{"uncorrectable":{"count":9,"quiet_ns":1209600000000000},"lesser_uncorrectable":{"count":2,"quiet_ns":1209600000000000}}`
	pair := func(reported, found int) string {
		return attributes(fmt.Sprintf(`{"id":187,"raw":{"value":%d}},{"id":198,"raw":{"value":%d}}`, reported, found))
	}
	for fields, stable := range map[string]bool{
		pair(9, 2): true, pair(2, 9): true, pair(9, 3): false, pair(2, 10): false,
		pair(9, 2) + "," + deviceStatistic(4, 8, "0"): true,
		scsiErrors(`"read"=5;,"write"=4;`):            true, scsiErrors(`"read"=5;,"write"=5;`): false,
	} {
		dir := t.TempDir()
		if err := os.Mkdir(historyDir(dir), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path(historyDir(dir), "D"), []byte(old), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, f := range []Facts{parsed(t, 4), parsed(t, 0, hardDisk, fields)} {
			if err := f.Track(dir, "D"); err != nil || f.Uncorrectable != Unknown && f.Stable.Uncorrectable != stable {
				t.Errorf("%s: %+v, %v", fields, f.Stable, err)
			}
		}
	}
}

func TestOnlySharedSourcesAreCompared(t *testing.T) {
	partial := parsed(t, 4, hardDisk, countAttribute(187, 1))
	complete := parsed(t, 0, hardDisk, countAttribute(187, 2), deviceStatistic(4, 8, "200"))
	if before, after := partial.ComparableWith(&complete), complete.ComparableWith(&partial); before.Uncorrectable != 1 || after.Uncorrectable != 2 {
		t.Errorf("from %d to %d", before.Uncorrectable, after.Uncorrectable)
	}
}
