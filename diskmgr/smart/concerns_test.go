package smart

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// parsed returns the facts of an output with these fields.
func parsed(t *testing.T, exitStatus int, fields ...string) Facts {
	t.Helper()
	if !strings.Contains(strings.Join(fields, ""), "smart_status") {
		fields = append(fields, `"smart_status":{"passed":true}`)
	}
	fields = append(fields, `"temperature":{"current":30}`)
	f, err := Parse(fmt.Appendf(nil, `{"smartctl":{"exit_status":%d},%s}`, exitStatus, strings.Join(fields, ",")))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func attributes(rows string) string { return `"ata_smart_attributes":{"table":[` + rows + `]}` }

func deviceStatistic(page, offset int, value string) string {
	return fmt.Sprintf(`"ata_device_statistics":{"pages":[{"number":%d,"table":[{"offset":%d,"value":%s}]}]}`, page, offset, value)
}

func nvmeHealth(fields string) string { return `"nvme_smart_health_information_log":{` + fields + `}` }

func TestOnlyAPredictionMeansFailing(t *testing.T) {
	threshold := func(when string, prefailure bool) string {
		return attributes(fmt.Sprintf(`{"id":190,"name":"A","when_failed":%q,"flags":{"prefailure":%v}}`, when, prefailure))
	}
	for fields, want := range map[string]string{
		threshold("now", true):   "it expects to fail: below its threshold: A",
		threshold("now", false):  "it reports a warning: a usage attribute has reached its threshold: A",
		threshold("past", true):  "",
		threshold("past", false): "",

		`"smart_status":{"passed":false,"scsi":{"asc":93,"ie_string":"IMPENDING"}}`: "it expects to fail: IMPENDING",
		`"smart_status":{"passed":false,"scsi":{"asc":11,"ie_string":"HOT"}}`:       "it reports a warning: HOT",

		nvmeHealth(`"critical_warning":2`):  "it reports a warning: its temperature is outside its limits",
		nvmeHealth(`"critical_warning":4`):  "it expects to fail: its reliability is degraded",
		nvmeHealth(`"critical_warning":32`): "it reports a warning: critical warning 0x20",

		// These raw values are no counts of errors.
		attributes(`{"id":198,"name":"Host_Reads_GiB","raw":{"value":900,"string":"900"}}`): "",
		attributes(`{"id":198,"raw":{"value":900,"string":"0/900"}}`):                       "",
		attributes(`{"id":5,"raw":{"value":8589934592000,"string":"0 (2000 0)"}}`):          "",
		deviceStatistic(4, 8, "4294967295"):                                                 "",
		deviceStatistic(3, 0x20, `200,"flags":{"normalized":true}`):                         "",
		deviceStatistic(4, 8, "4000") + "," + attributes(`{"id":187,"raw":{"value":0}}`):    "",

		// This count flips between 0 and 1 on a healthy drive.
		attributes(`{"id":197,"name":"Current_Pending_ECC_Cnt","raw":{"value":1}}`):   "",
		attributes(`{"id":197,"name":"Current_Pending_ECC_Cnt","raw":{"value":2}}`):   "2 sectors cannot be read and wait to be replaced",
		`"model_name":"CT500MX500SSD1",` + attributes(`{"id":197,"raw":{"value":1}}`): "",
	} {
		f := parsed(t, 0, fields)
		if got := strings.Join(f.Concerns(), "; "); got != want {
			t.Errorf("%s: %q, want %q", fields, got, want)
		}
	}
}

// Every log of three entries is written as smartctl does for each protocol.
func TestFailedSelfTestWarnsUntilAnExtendedOnePasses(t *testing.T) {
	// A letter is F for a failure, P for a passed extended test, and - for anything else.
	entries := []struct {
		letter                                     string
		scsiType, scsiResult, nvmeType, nvmeResult int
	}{
		{"F", 1, 7, 1, 7}, {"F", 2, 4, 2, 6}, {"F", 5, 3, 1, 5},
		{"P", 2, 0, 2, 0}, {"P", 6, 0, 2, 0},
		{"-", 1, 0, 1, 0}, {"-", 2, 2, 2, 4}, {"-", 2, 15, 2, 8},
	}
	current, n := regexp.MustCompile(`^-*F`), len(entries)
	for combination := range n * n * n {
		var letters string
		var scsi, nvme []string
		var ataStatus, scsiStatus int
		for i, choice := range []int{combination % n, combination / n % n, combination / n / n} {
			e := entries[choice]
			letters += e.letter
			scsi = append(scsi, fmt.Sprintf(`"scsi_self_test_%d":{"code":{"value":%d},"result":{"value":%d}}`, i, e.scsiType, e.scsiResult))
			nvme = append(nvme, fmt.Sprintf(`{"self_test_code":{"value":%d},"self_test_result":{"value":%d}}`, e.nvmeType, e.nvmeResult))
			if e.letter == "F" && e.scsiResult != 3 {
				scsiStatus = 128
			}
		}
		want := current.MatchString(letters)
		if want {
			ataStatus = 128
		}
		for protocol, f := range map[string]Facts{
			"ATA":  parsed(t, ataStatus|64), // with old entries in the error log
			"SCSI": parsed(t, scsiStatus, scsi...),
			"NVMe": parsed(t, 0, `"nvme_self_test_log":{"table":[null,`+strings.Join(nvme, ",")+`]}`),
		} {
			if warns := len(f.Concerns()) > 0; warns != want || f.Failing {
				t.Fatalf("%s, log %s (%d): %q", protocol, letters, combination, f.Concerns())
			}
		}
	}
}

func TestACountWarnsWhileItGrows(t *testing.T) {
	const day = 24 * time.Hour
	for name, fields := range map[string]string{
		"ATA reallocated":                    attributes(`{"id":5,"raw":{"value":%d}}`),
		"ATA pending":                        attributes(`{"id":197,"raw":{"value":%d}}`),
		"ATA reported":                       attributes(`{"id":187,"raw":{"value":%d}},{"id":198,"raw":{"value":0}}`),
		"ATA offline, beside a larger count": attributes(`{"id":187,"raw":{"value":999}},{"id":198,"raw":{"value":%d}}`),
		"ATA statistic of reallocations":     deviceStatistic(3, 0x20, "%d"),
		"ATA statistic of pending sectors":   deviceStatistic(3, 0x38, "%d"),
		"ATA statistic, beside an attribute": deviceStatistic(4, 8, "%d") + `,"rotation_rate":7200,` + attributes(`{"id":187,"raw":{"value":0}}`),
		"SCSI defects":                       `"scsi_grown_defect_list":%d`,
		"SCSI pending":                       `"scsi_pending_defects":{"count":%d}`,
		"SCSI uncorrected":                   `"scsi_error_counter_log":{"verify":{"total_uncorrected_errors":%d}}`,
		"NVMe":                               nvmeHealth(`"media_errors":%d`),
	} {
		t.Run(name, func(t *testing.T) {
			dir, now := t.TempDir(), time.Unix(1_700_000_000, 0)
			read := func(what string, after time.Duration, count int, want bool) {
				t.Helper()
				f := parsed(t, 0)
				if count != Unknown {
					f = parsed(t, 0, fmt.Sprintf(fields, count))
				}
				now = now.Add(after)
				f.Taken = now
				if err := f.Track(dir, "S"); err != nil {
					t.Fatal(err)
				}
				if warns := len(f.Concerns()) > 0; warns != want {
					t.Fatalf("%s: %q", what, f.Concerns())
				}
			}
			for range 14 {
				read("a count of unknown age", day, 200, true)
				read("the count cannot be read", 0, Unknown, true)
			}
			read("after 14 days", day, 200, false)
			read("no count", day, Unknown, false)
			read("the count is back", day, 200, false)
			read("it falls", day, 150, false)
			read("it grew while the server was off", 100*day, 151, true)
			read("the clock is set back", -1000*day, 151, true)
			read("the clock is set forward", 2000*day, 151, true)
			for range 12 {
				read("recent growth", day, 151, true)
			}
			read("stable again", day, 151, false)
			if err := os.Truncate(filepath.Join(dir, "history", "S.json"), 100); err != nil {
				t.Fatal(err)
			}
			read("a damaged history", day, 151, true)
			for range 16 {
				read("the counter is at its limit", day, 65535, true)
			}
		})
	}
}
